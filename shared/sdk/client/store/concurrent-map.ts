/**
 * A concurrency-limited `map`: it runs `callsMax` calls at a time, so that they don't starve other
 * requests.
 */
export async function inTurns<Item, Result>(
  items: readonly Item[],
  callsMax: number,
  body: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += callsMax) {
    results.push(...(await Promise.all(items.slice(at, at + callsMax).map(body))));
  }
  return results;
}
