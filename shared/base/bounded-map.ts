/**
 * Bounds a `Map` or a `Set` by its number of entries. Both iterate in insertion order, so the first
 * entry is the oldest. A cache that counts bytes, or must release what it evicts, needs its own loop.
 */

/** Makes this entry the newest, and evicts the oldest beyond `sizeMax`. Calling it at each use gives an LRU cache. */
export function setNewest<Key, Value>(
  map: Map<Key, Value>,
  key: Key,
  value: Value,
  sizeMax: number,
): void {
  map.delete(key);
  map.set(key, value);
  evictOldest(map, sizeMax);
}

/** Deletes the oldest entries until at most `sizeMax` remain. */
export function evictOldest<Key>(entries: Map<Key, unknown> | Set<Key>, sizeMax: number): void {
  for (let excess = entries.size - sizeMax; excess > 0; excess -= 1) {
    entries.delete(entries.keys().next().value as Key);
  }
}
