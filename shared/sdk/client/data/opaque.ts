/**
 * The base class of the objects that an app may keep in its reactive state. Their private fields
 * can't be read through a proxy. Svelte and Solid wrap no instance of a class, but Vue does.
 */
export class Opaque {
  /** @internal Vue doesn't wrap an object with this mark, which its `markRaw` also sets. */
  protected get ["__v_skip"](): boolean {
    return true;
  }
}
