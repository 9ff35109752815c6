/** The client's table of calls, and its separation of users, under each export condition of the built package. */
import { createServer, request } from "node:http";
import { afterAll, beforeAll, expect, test } from "vitest";
import { serveProxy } from "../../../node-runner/proxy/index.ts";
import { signToken } from "../../../worker/auth/sign-token.ts";
import { FakePeer } from "../../edge/fake-peer.ts";
import { statedCosts } from "../../sim/progress/uses.ts";
import { startQuorate } from "../../support/processes/cluster.ts";
import { describeWithTools } from "../../support/processes/tools.ts";
import type { Report, Setting } from "./program.ts";
import { inChromium, inWorkerd, onNode, type Run } from "./runtimes.ts";

const CONDITIONS: Readonly<Record<string, Run>> = {
  "Node's import": onNode("esm"),
  "Node's require": onNode("cjs"),
  workerd: inWorkerd("workerd"),
  "workerd in development": inWorkerd("workerd", "development"),
  browser: inChromium,
};

/** The POSTs of five calls. A new client that shares no handshake needs one before its put. */
const SHARED = { together: 1, cached: 1, puts: 5 };
const UNSHARED = { together: 5, cached: 5, puts: 10 };

/** Forwards requests to the edge, and serves their number at /posts. */
function startCounter(port: number): Promise<FakePeer> {
  let posts = 0;
  const server = createServer((incoming, response) => {
    const { method, url: path, headers } = incoming;
    if (method !== "POST")
      return void response.writeHead(200, { "content-type": "text/html" }).end(`${posts}`);
    posts += 1;
    const onward = request(
      { host: "127.0.0.1", port, method, path, headers, agent: false },
      (reply) => {
        reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers));
      },
    );
    incoming.pipe(onward).on("error", () => response.destroy());
  });
  return FakePeer.start(server);
}

/** `project` returns the folder in which the package is installed. */
export function conditionsSuite(project: () => string): void {
  const running: { stop(): Promise<unknown> }[] = [];
  let setting: Omit<Setting, "namespace">;

  beforeAll(async () => {
    const cluster = await startQuorate();
    running.push(cluster);
    const env = {
      QUORATE_PEERS: `http://${cluster.addresses[0]}`,
      QUORATE_JWT_KEYS: JSON.stringify({ kty: "oct", alg: "HS256", k: "A".repeat(43) }),
      QUORATE_TIMEOUT_MS: "60000",
    };
    const edge = await serveProxy(env, { port: 0 });
    const counter = await startCounter(edge.port);
    running.unshift(counter, edge);
    const owner = await signToken(env, { subject: "owner", admin: true });
    const guest = await signToken(env, { subject: "guest", read: ["public/"] });
    setting = { edge: counter.url, tokens: { owner, guest } };
  });
  afterAll(async () => {
    for (const each of running) await each.stop();
  });

  for (const [name, run] of Object.entries(CONDITIONS)) {
    describeWithTools(name === "browser" ? ["chromium"] : [], name, () => {
      let report: Report;
      beforeAll(async () => {
        report = await run(project(), { ...setting, namespace: `${name}/` });
      });

      test("each use takes the calls in the manual's table", () => {
        for (const [use, { calls }] of statedCosts()) {
          expect.soft(report.table[use], use).toBeGreaterThan(0);
          expect.soft(report.table[use], use).toBeLessThanOrEqual(calls);
        }
      });

      test("calls and clients share what the manual says", () => {
        const usual = name === "browser" ? { ...UNSHARED, together: 1 } : SHARED;
        expect(report.sharing).toEqual({
          usual,
          optedOut: UNSHARED,
          wrapper: UNSHARED,
          optedIn: usual,
          ...(name.startsWith("workerd") && { binding: SHARED }),
        });
      });

      test("an app's own fetch keeps its visitors apart", () => {
        const apart = { owner: ["served"], guest: ["permissionDenied"] };
        expect(report.users).toEqual({
          fetcher: apart,
          platform: apart,
          tokenFunction: apart,
          proxy: apart,
        });
      });
    });
  }
}
