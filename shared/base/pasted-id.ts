/**
 * As in etcd, commands print the IDs of leases, members and clusters in hexadecimal, and JSON has them in
 * decimal. Each tool reads its own form first, and the other form where the text can't be its own.
 */

/** Reads up to 16 digits as hexadecimal, and more as decimal. Returns the ID without a sign. */
export function parsePastedId(text: string): bigint | undefined {
  if (/^[0-9a-f]{1,16}$/i.test(text)) return BigInt(`0x${text}`);
  if (!/^-?[1-9]\d{16,19}$/.test(text)) return undefined;
  const id = BigInt(text);
  return id >= -(2n ** 63n) && id < 2n ** 64n ? BigInt.asUintN(64, id) : undefined;
}
