/** Decides from the members' hashes who is right. The members and `doctor` share this rule. */

export type Verdict =
  /** No two hashes differ. */
  | { readonly kind: "equal" }
  /** A majority of the voters has one hash, and the `odd` members have another. */
  | { readonly kind: "majority"; readonly odd: readonly bigint[] }
  /** Hashes differ, and the voters that are missing could still make a majority. */
  | { readonly kind: "open" }
  /** No hash can have a majority. */
  | { readonly kind: "split" };

/** The voter `without` can't have a hash, so it can't complete a majority. */
export function verdictOf<Hash extends number | string>(
  hashes: ReadonlyMap<bigint, Hash>,
  voters: readonly bigint[],
  without?: bigint,
): Verdict {
  if (new Set(hashes.values()).size <= 1) return { kind: "equal" };
  const votes = new Map<Hash, number>();
  let missing = 0;
  for (const voter of voters) {
    const hash = hashes.get(voter);
    if (hash !== undefined) votes.set(hash, (votes.get(hash) ?? 0) + 1);
    else if (voter !== without) missing += 1;
  }
  const right = [...votes].find(([, count]) => count > voters.length / 2)?.[0];
  if (right !== undefined) {
    const odd = [...hashes].filter(([, hash]) => hash !== right).map(([member]) => member);
    return { kind: "majority", odd };
  }
  const isOpen = Math.max(0, ...votes.values()) + missing > voters.length / 2;
  return { kind: isOpen ? "open" : "split" };
}
