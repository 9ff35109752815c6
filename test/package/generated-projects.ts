/** Runs `quorate init` in projects that their own generators make, with pnpm, and follows its advice. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import runtime from "../../node-runner/runtime/package.json" with { type: "json" };
import { freePorts } from "../support/processes/ports.ts";
import { UserProject } from "./user-project.ts";

const GENERATORS = "pnpm@12.31.0 sv@0.17.1 create-vite@9.4.1";
const MANUAL = join(import.meta.dirname, "..", "..", "docs", "serverless", "frameworks.md");

export function describeGeneratedProjects(folder: string, tarball: string, timeout: number): void {
  const parent = new UserProject(folder);

  /** Installs the package, runs init and `pnpm install`, and returns what init printed. */
  async function init(project: UserProject): Promise<string> {
    await expect(project.run(`pnpm add ${tarball}`)).rejects.toThrow("ERR_PNPM_IGNORED_BUILDS");
    const advice = await project.run("pnpm exec quorate init");
    expect(advice).toContain("\n  pnpm install\n");
    await project.run("pnpm install");
    return advice;
  }

  describe("init in generated projects, with pnpm", { timeout }, () => {
    beforeAll(async () => {
      const bin = parent.path("node_modules", ".bin");
      vi.stubEnv("PATH", [bin, process.env["PATH"]].join(delimiter));
      // With CI set, pnpm refuses to update its lock file.
      vi.stubEnv("pnpm_config_frozen_lockfile", "false");
      vi.stubEnv("pnpm_config_update_notifier", "false");
      vi.stubEnv("WRANGLER_REGISTRY_PATH", parent.path("registry"));
      await parent.run(`npm init -y && npm install ${GENERATORS}`);
    }, timeout);
    afterAll(() => void vi.unstubAllEnvs());

    test("Vite serves the pages, the Worker's routes and the console", async () => {
      rmSync(parent.path("pages"), { recursive: true, force: true });
      await parent.run("create-vite pages --template vanilla-ts --no-interactive");
      const project = new UserProject(parent.path("pages"));
      expect(await init(project)).toContain("\n  pnpm run dev\n  pnpm run deploy\n");
      const [port] = await freePorts(1);
      await project.serve(`pnpm run dev --host=127.0.0.1 --port=${port}`, "Local:");
      // `fetch` can't send this header, with which browsers get the fallback page.
      const navigate = (path: string): Promise<string> =>
        project.run(`node -e '${NAVIGATE}' http://127.0.0.1:${port}${path}`);
      expect(await navigate("/api/visits")).toBe("visit 1\n");
      expect(await navigate("/store/console")).toContain("<title>Quorate</title>");
      expect(await navigate("/settings")).toContain("<title>pages</title>");
    });

    test("SvelteKit's dev server reaches the store, and both Workers deploy", async () => {
      const adapter = "sveltekit-adapter=adapter:cloudflare+cfTarget:workers";
      rmSync(parent.path("shop"), { recursive: true, force: true });
      await parent.run(
        `sv create shop --template minimal --types ts --add ${adapter} --no-install`,
      );
      const project = new UserProject(parent.path("shop"));
      // The generator writes a range, whose newest version could change the result from one day to the next.
      await project.run(`npm pkg set devDependencies.wrangler=${runtime.devDependencies.wrangler}`);
      expect(await init(project)).toContain("pnpm run store:dev");
      const [, route = ""] = /```ts\n([^]*?)```/.exec(readFileSync(MANUAL, "utf8")) ?? [];
      mkdirSync(project.path("src", "routes", "visits"));
      writeFileSync(project.path("src", "routes", "visits", "+server.ts"), route + WATCH_ROUTE);

      const [port, storePort, inspector] = await freePorts(3);
      const flags = `--ip=127.0.0.1 --port=${storePort} --inspector-port=${inspector}`;
      await project.serve(`pnpm run store:dev ${flags}`, "Ready on");
      await project.serve(`pnpm run dev --host=127.0.0.1 --port=${port}`, "Local:");
      const text = async (method: string): Promise<string> =>
        (await fetch(`http://127.0.0.1:${port}/visits`, { method })).text();
      await expect.poll(() => text("GET"), { timeout: 60_000 }).toMatch(/^visit \d+$/);
      expect(await text("PUT")).toBe("green");

      expect(await project.run("pnpm run store:deploy --dry-run")).toContain("PeerObject");
      const deploy = "pnpm exec vite build && pnpm exec wrangler deploy --dry-run";
      expect(await project.run(deploy)).toContain("env.STORE (shop-store)");
    });
  });
}

const NAVIGATE = `
const headers = { "sec-fetch-mode": "navigate", accept: "text/html" };
http.get(process.argv[1], { headers }, (response) => response.pipe(process.stdout));`;

/** A watch needs a WebSocket through the binding. */
const WATCH_ROUTE = `
export async function PUT({ platform: { env } }) {
  const store = connect({ fetcher: env.STORE, token: env.QUORATE_SECRET, transport: "post" });
  const { revision } = await store.put("color", "green");
  for await (const { entry } of store.watch("color", { fromRevision: revision })) return new Response(entry.value);
}
`;
