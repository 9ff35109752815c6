/** A module hook that resolves `quorate/...` to the sources, in vitest's workers and with `FROM_SOURCES`. */
import { registerHooks } from "node:module";
import { pathToFileURL } from "node:url";
import { PACKAGE_SOURCES } from "./package-sources.ts";

/**
 * Such an import names its file exactly. Node's resolver would still check the disk for each of
 * them, which takes over a third of the time in which a test loads the sources.
 */
const RELATIVE_SOURCE = /^\.\.?\/.*\.ts$/;

registerHooks({
  resolve(specifier, context, next) {
    const { parentURL } = context;
    if (RELATIVE_SOURCE.test(specifier) && parentURL?.endsWith(".ts")) {
      const url = new URL(specifier, parentURL).href;
      return { url, format: "module-typescript", shortCircuit: true };
    }
    const source = PACKAGE_SOURCES.get(specifier);
    return next(source === undefined ? specifier : pathToFileURL(source).href, context);
  },
});
