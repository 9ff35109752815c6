/** Runs the Workers of docs/client/recipes.md as they are printed, and counts what the page's table states. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { connect } from "../../shared/sdk/client/index.ts";
import { PATIENT, startServerless, type StrictEdge, untilHealthy } from "../edge/edge.ts";
import { RECIPES, blocksOf } from "../serverless/apps/page-snippets.ts";

const PAGE = readFileSync(join(import.meta.dirname, "../../docs/client/recipes.md"), "utf8");
const SAMPLES = 7;
/** The limit of the page's rate limiter, and nearly the time after which it allows a request uncounted. */
const LIMIT = 10;
const OUTAGE_MILLISECONDS = 900;

/** Joins the page's Workers into one, each below its name. All other paths lead to the edge. */
function writeWorker(folder: string): string {
  const blocks = blocksOf("recipes");
  expect(blocks).toHaveLength(RECIPES.length);
  for (const [position, name] of RECIPES.entries()) {
    writeFileSync(join(folder, `${name}.ts`), blocks[position] ?? "");
  }
  const entry = join(folder, "index.ts");
  writeFileSync(
    entry,
    `import edge from "quorate/edge";
     export { LeaseHub, Replica } from "quorate/edge";
     export { PeerObject } from "./quota.ts";
     ${RECIPES.map((name) => `import ${name} from "./${name}.ts";`).join("\n")}
     const workers = { ${RECIPES.join()} };
     export default { fetch: (request, ...rest) =>
       (workers[new URL(request.url).pathname.slice(1)] ?? edge).fetch(request, ...rest) };`,
  );
  return entry;
}

async function medianBill(edge: StrictEdge, request: (number: number) => Promise<unknown>) {
  const bills = [];
  for (let number = 0; number < SAMPLES; number += 1) {
    await edge.platform.clear();
    await request(number);
    bills.push((await edge.platform.report()).bill);
  }
  const median = (counts: number[]) => counts.toSorted((a, b) => a - b)[SAMPLES >> 1];
  return [median(bills.map(({ calls }) => calls)), median(bills.map((bill) => bill.rowsWritten))];
}

/** Sends requests until one is refused. Only those that may have timed out can exceed the limit. */
async function useUpLimit(send: () => Promise<Pick<Response, "status" | "text">>): Promise<void> {
  let promptlyAllowed = 0;
  for (let allowed = 0; allowed < 5 * LIMIT; allowed += 1) {
    const began = performance.now();
    const response = await send();
    const text = await response.text();
    if (response.status === 429) return expect(allowed).toBeGreaterThanOrEqual(LIMIT);
    expect(response.status, `limit: ${text}`).toBe(200);
    if (performance.now() - began < OUTAGE_MILLISECONDS) promptlyAllowed += 1;
    expect(promptlyAllowed).toBeLessThanOrEqual(LIMIT);
  }
  throw new Error("the rate limiter refused no request");
}

/** `project` is a folder in which `quorate` resolves. */
export async function followRecipes(project: string): Promise<void> {
  const folder = join(project, "recipes");
  mkdirSync(folder, { recursive: true });
  const variables = { ...PATIENT, QUORATE_VOTERS: "1" };
  const entry = writeWorker(folder);
  const edge = await startServerless(join(folder, "data"), variables, { entry });
  onTestFinished(() => edge.stop());
  await untilHealthy(edge);
  await using store = connect({ edge: edge.url, transport: "post" });
  const ask = async (name: string, status: number, init: RequestInit = {}): Promise<string> => {
    const response = await edge.fetch(`/${name}`, init);
    const text = await response.text();
    expect(response.status, `${name}: ${text}`).toBe(status);
    return text;
  };
  const post = (body: string) => ({ method: "POST", body });
  const header = (name: string, value: string) => ({ headers: { [name]: value } });
  const from = (address: string) => header("cf-connecting-ip", address);

  await store.put("flags/checkout", "true");
  expect(await ask("flag", 200)).toBe("new checkout");
  await useUpLimit(() => edge.fetch("/limit", from("192.0.2.1")));
  const session = header("x-session", await ask("session", 200, post("")));
  const receipt = await ask("once", 200, header("idempotency-key", "first"));
  const uses: Record<string, (number: number) => Promise<unknown>> = {
    "read a flag": () => ask("flag", 200),
    "allow a request": () => ask("limit", 200, from("192.0.2.2")),
    "refuse a request": () => ask("limit", 429, from("192.0.2.1")),
    "spend a quota": (number) => ask("quota", 200, post(`${number}@example.com`)),
    "sign in": () => ask("session", 200, post("")),
    "read a session": async () => expect(await ask("session", 200, session)).toBe("ada"),
    "take a free lock, and release it": () => ask("lock", 200),
    "run an idempotent route": (number) => ask("once", 200, header("idempotency-key", `${number}`)),
    "replay it": async () =>
      expect(await ask("once", 200, header("idempotency-key", "first"))).toBe(receipt),
    "count a visit": async (number) => expect(await ask("names", 200)).toBe(`visit ${number + 1}`),
    "claim a name": (number) => ask("names", 200, post(`Ada ${number}`)),
  };
  const counted = [];
  for (const [use, request] of Object.entries(uses)) {
    counted.push(`| ${use} | ${(await medianBill(edge, request)).join(" | ")} |`);
  }
  expect(counted).toEqual(PAGE.match(/^\| .* \| \d+ \| \d+ \|$/gm));

  await ask("session", 401);
  await ask("names", 409, post("ADA 0"));
  expect(await store.count({ prefix: "invitations/acme/" })).toBe(SAMPLES);
  const statuses = await Promise.all(
    Array.from({ length: 12 }, async () => (await edge.fetch("/spread", from("192.0.2.3"))).status),
  );
  expect(statuses.filter((status) => status === 204)).toHaveLength(10);
  expect(statuses.filter((status) => status === 429)).toHaveLength(2);
}
