/**
 * Runs each command of docs/day-two.md on the tutorial's app. There is no Cloudflare account, so the dev server also
 * plays production, a deploy is a dry run, and `wrangler secret` becomes an edit of `.dev.vars`.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import { readLocalSecrets } from "../../node-runner/cli/project/local-secrets.ts";
import { JobQueue, connect, json } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { freePorts } from "../support/processes/ports.ts";
import type { UserProject } from "./user-project.ts";

const PAGE = readFileSync(join(import.meta.dirname, "..", "..", "docs", "day-two.md"), "utf8");
const PATIENT = { timeout: 60_000, interval: 250 };
const NEW_SECRET = "a-new-secret-of-more-than-32-characters";
/** The migration needs a second page for these. */
const OLD_TASKS = 101;

function documented(code: string): string {
  expect(PAGE).toContain(`\`${code}\``);
  return code;
}

export class DayTwo {
  readonly #project: UserProject;
  readonly #port: number;
  readonly #edge: string;
  readonly #secret: string;
  /** The shell blocks of each section, by its heading. */
  readonly #scripts = new Map<string, string[]>();
  readonly #used = new Set<string>();

  constructor(project: UserProject, port: number) {
    this.#project = project;
    this.#port = port;
    this.#edge = `http://127.0.0.1:${port}/store`;
    this.#secret = readLocalSecrets(project.folder).variables["QUORATE_SECRET"] ?? "";
    for (const section of PAGE.split("\n## ")) {
      const blocks = [...section.matchAll(/```sh\n([^]*?)\n```/g)].map(([, code = ""]) => code);
      if (blocks.length > 0) this.#scripts.set(section.slice(0, section.indexOf("\n")), blocks);
    }
  }

  /** Makes the page's edits before the dev server starts, so that no step waits for a reload. */
  async prepare(): Promise<void> {
    for (const [, path = "", code = ""] of PAGE.matchAll(
      /`([\w/.-]+)`:\n\n```(?:ts|json)\n([^]*?)```/g,
    )) {
      writeFileSync(this.#project.path(path), code);
    }
    for (const [imports, entry] of [
      ['import * as migrations from "./migrations.ts";', "...migrations"],
      ['import { eraseUser } from "./erase-user.ts";', "eraseUser"],
    ] as const) {
      this.#edit("worker/functions.ts", /^import/m, `${documented(imports)}\n$&`);
      this.#edit("worker/functions.ts", "defineFunctions({", `$& ${documented(entry)},`);
    }
    this.#edit(
      "worker/data.ts",
      "changedAt: z.number(),",
      `$& ${documented("priority: z.number().default(0)")},`,
    );
    this.#edit("worker/functions.ts", "const task = {", "$& priority: 0,");
    // Commands find the local store by the port in this script.
    this.#edit("package.json", '"dev": "vite', `$& --port=${this.#port}`);
    // They look for a member at the default port first, where the machine may run a real one.
    const [unused] = await freePorts(1);
    writeFileSync(
      this.#project.path("no-member.cjs"),
      `const { prototype } = require("node:net").Socket;
       const { connect } = prototype;
       prototype.connect = function (...args) {
         const [options] = args.flat();
         if (Number(options.port) === 2379) options.port = ${unused};
         return connect.apply(this, args);
       };`,
    );
  }

  async useStore(server: { readonly log: string }): Promise<void> {
    const store = connect({
      edge: this.#edge,
      store: "acme",
      token: this.#secret,
      timeoutMilliseconds: 30_000,
    });
    try {
      expect(await this.#follow("Choose the store")).toContain("the project's local store");
      expect(await this.#follow("Seed data")).toContain("2 records written");
      expect(await this.#follow("Run a function")).toMatch(/"Roadmap",\s+"open": 1/);
      await this.#migrate(store, server);
      await this.#copy(store);
      await this.#erase(store);
    } finally {
      store.close();
    }
    await this.#rotate();
  }

  async #migrate(store: Store<string>, server: { readonly log: string }): Promise<void> {
    const check = "Check production's records before a deploy";
    const tasks = store.namespace("tasks/records/").as(json<object>());
    const task = { board: "hiring", title: "Old", author: "ada", status: "open", changedAt: 1 };
    await Promise.all(Array.from({ length: OLD_TASKS }, (_, id) => tasks.put(`old-${id}`, task)));
    await tasks.put("old-0", { ...task, author: undefined });
    await expect(this.#follow(check)).rejects.toThrow('"old-0" is invalid: author');

    const queue = new JobQueue(store, "rewriteTasks");
    expect(await this.#follow("Run a migration")).toContain("rewriteTasks: ");
    await expect.poll(() => queue.counts(), PATIENT).toMatchObject({ dead: 1 });
    expect(await this.#follow("See why a function or job threw")).toMatch(
      /rewriteTasks: 1 failed with: .*author.*\n +at /,
    );
    await expect(this.#run("npx quorate run myBoards --store=acme")).rejects.toThrow(
      "myBoards failed",
    );
    await expect.poll(() => server.log, PATIENT).toMatch(/worker\/functions\.ts:\d+/);

    await tasks.put("old-0", task);
    expect(await this.#follow("Retry dead letters")).toContain("1 of 1 dead letters retried");
    const unmigrated = async (): Promise<unknown[]> =>
      (await tasks.list({ all: true })).entries.filter(({ value }) => !("priority" in value));
    await expect.poll(unmigrated, PATIENT).toEqual([]);
    expect(await this.#follow(check)).toContain(`tasks/ records: ${OLD_TASKS + 1}, problems: 0`);
  }

  async #copy(store: Store<string>): Promise<void> {
    expect(await this.#follow("Export a collection")).toContain(
      `0 records written, ${OLD_TASKS + 1} as they were`,
    );
    const queue = new JobQueue(store.as(json()), "removeTask");
    await queue.add("old-1", { delaySeconds: 3600 });
    expect(await this.#follow("Copy production to your laptop")).toContain(
      "removeTask are left out",
    );
    expect(await queue.counts()).toMatchObject({ later: 0 });
    expect(await store.count({ prefix: "tasks/records/" })).toBe(OLD_TASKS + 1);

    const restore =
      "npx quorate snapshot save acme.db --store=acme; npx quorate snapshot restore acme.db";
    expect(await this.#run(restore)).toContain("local store is unchanged");

    expect(await this.#follow("Reset local data")).toContain("/store/stores/acme.");
    expect(await store.count({ prefix: "tasks/records/" })).toBe(0);
    expect(await this.#follow("Seed data")).toContain("2 records written");
  }

  async #erase(store: Store<string>): Promise<void> {
    const boards = { prefix: "boards/records/" };
    const { revision } = await store.list(boards);
    await this.#follow("Erase a user");
    const { entries } = await store.as(json()).list(boards);
    expect(entries.map(({ value }) => value)).toMatchObject([{ owner: "ada", guests: [] }]);
    await expect(store.list(boards, { revision })).rejects.toThrow("compacted");
  }

  async #rotate(): Promise<void> {
    const statusWith = async (secret: string): Promise<number> => {
      const headers = { authorization: `Bearer ${secret}` };
      return (await fetch(`${this.#edge}/stores/acme/kv?prefix=boards/`, { headers })).status;
    };
    const statuses = (): Promise<number[]> =>
      Promise.all([this.#secret, NEW_SECRET].map(statusWith));
    const [begin = "", end = ""] = this.#blocksOf("Rotate the secret");
    this.#changeSecrets(begin);
    await expect.poll(statuses, PATIENT).toEqual([200, 200]);
    this.#changeSecrets(end);
    await expect.poll(statuses, PATIENT).toEqual([401, 200]);
  }

  #changeSecrets(script: string): void {
    let lines = this.#project.read(".dev.vars").split("\n");
    for (const [, verb, name] of script.matchAll(/^npx wrangler secret (put|delete) (\w+)$/gm)) {
      lines = lines.filter((line) => !line.startsWith(`${name}=`));
      if (verb === "put") lines.push(`${name}=${NEW_SECRET}`);
    }
    writeFileSync(this.#project.path(".dev.vars"), lines.join("\n"));
  }

  /** This is the last step, so it also checks that no section was skipped. */
  async deployStaging(): Promise<void> {
    this.#edit("wrangler.jsonc", /^\{/m, `$&\n${documented('"env": { "staging": {} },')}`);
    const [init, deploy] = this.#blocksOf("Set up staging").join().split("\n");
    expect(await this.#project.run(`${init} >&2 && ${deploy} -- --dry-run`)).toContain(
      "PeerObject",
    );
    expect(await this.#project.run("cat dist/*/wrangler.json")).toContain('"board-staging"');
    expect(this.#used).toEqual(new Set(this.#scripts.keys()));
  }

  #blocksOf(heading: string): string[] {
    this.#used.add(heading);
    return this.#scripts.get(heading) ?? expect.unreachable(`the page has no section "${heading}"`);
  }

  /** Runs a section's commands, and confirms where a reader would be asked. */
  #follow(heading: string): Promise<string> {
    return this.#run(
      this.#blocksOf(heading)
        .join("\n")
        .replaceAll(/ (reset|purge|--replace) /g, "$&--yes "),
    );
  }

  #run(script: string): Promise<string> {
    return this.#project.run(`set -e; exec 2>&1
      export NODE_OPTIONS=--require=./no-member.cjs ETCDCTL_COMMAND_TIMEOUT=30s ETCDCTL_DIAL_TIMEOUT=30s
      PRODUCTION=${this.#edge} SECRET='${this.#secret}'
      ${script}`);
  }

  #edit(path: string, find: string | RegExp, replacement: string): void {
    const text = this.#project.read(path);
    expect(text).toMatch(find);
    writeFileSync(this.#project.path(path), text.replace(find, replacement));
  }
}
