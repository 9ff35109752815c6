/** Compares URLs that may name the same host by DNS name and by address. */
import { lookup } from "node:dns/promises";

/** Returns the URL itself, and one variant for each address of its host. */
export async function resolvedUrls(url: string): Promise<string[]> {
  if (!/^https?:/.test(url)) return [url];
  const { protocol, hostname, port } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, "");
  const addresses = await lookup(host, { all: true }).catch(() => []);
  return [url, ...addresses.map(({ address }) => `${protocol}//${address}:${port}`)];
}

/**
 * Returns an error message if this member's URLs in `--initial-cluster` (`own`) lead elsewhere than
 * those that it advertises, so that the others couldn't reach it. DNS is queried only if the
 * strings differ.
 */
export async function placeProblem(
  name: string,
  { own, advertised }: { readonly own: readonly string[]; readonly advertised: readonly string[] },
): Promise<string | undefined> {
  if (own.toSorted().join() === advertised.toSorted().join()) return undefined;
  const left = await Promise.all(advertised.map(resolvedUrls));
  for (const url of own) {
    const places = await resolvedUrls(url);
    const at = left.findIndex((each) => each.some((place) => places.includes(place)));
    if (at >= 0) left.splice(at, 1);
  }
  if (own.length === advertised.length && left.length === 0) return undefined;
  return (
    `--initial-cluster has ${own.join(",")} for ${name}, but --initial-advertise-peer-urls is ${advertised.join(",")}: ` +
    "make them equal"
  );
}
