/**
 * Delta debugging: shrinks a list to a small sublist that keeps a property, by removing halves,
 * then quarters, down to single items (Zeller and Hildebrandt, "Simplifying and isolating
 * failure-inducing input", 2002).
 *
 * `holds` returns the items of a sublist that mattered, or undefined if the property is lost.
 */
export async function fewest<Item>(
  items: readonly Item[],
  holds: (part: readonly Item[]) => Promise<readonly Item[] | undefined>,
): Promise<readonly Item[]> {
  let kept = items;
  for (let size = Math.ceil(kept.length / 2); size >= 1; size = Math.floor(size / 2)) {
    for (let from = 0; from < kept.length;) {
      const part = kept.filter((_, place) => place < from || place >= from + size);
      const needed = await holds(part);
      if (needed === undefined) from += size;
      else kept = needed;
    }
  }
  return kept;
}
