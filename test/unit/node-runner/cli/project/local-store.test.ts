/** A command without a target reaches the local store of its project, and never a deployed one. */
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Command } from "../../../../../node-runner/cli/command.ts";
import { flagsOf } from "../../../../../node-runner/cli/command-table.ts";
import { calledBy } from "../../../../../node-runner/cli/commands.ts";
import { readArguments } from "../../../../../node-runner/cli/input/arguments.ts";
import { findLocalStore } from "../../../../../node-runner/cli/project/local-store.ts";
import { localTarget } from "../../../../../node-runner/cli/target/local-target.ts";
import { freePorts } from "../../../../support/processes/ports.ts";
import { TOML, folder, init, read, useProjectFolder, write } from "./project-folder.ts";

useProjectFolder();

async function listen(port: number | undefined): Promise<void> {
  const server = createServer((socket) => socket.destroy()).listen(port, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
}

test("the local store is chosen only if it runs, no member does, and no target is named", async () => {
  const [member, port] = await freePorts(2);
  await init("--beside");
  write({
    "store-worker/wrangler.jsonc": read("store-worker/wrangler.jsonc").replace("8787", `${port}`),
    "store-worker/.dev.vars": "QUORATE_SECRET=local\nQUORATE_URL=https://deployed.example",
  });
  const get = calledBy(["get"])?.commands[0] as Command;
  const flags = flagsOf(get).map((flag) =>
    flag.name === "endpoints" ? { ...flag, default: `127.0.0.1:${member}` } : flag,
  );
  const choose = (args: string[] = [], variables = {}) =>
    localTarget(readArguments(get, flags, args, variables), join(folder, "src"));

  expect(await choose()).toBeUndefined();
  await listen(port);
  expect(await choose()).toEqual({
    variables: { ETCDCTL_EDGE: `http://localhost:${port}`, ETCDCTL_TOKEN: "local" },
    notice: expect.stringContaining(`local store at http://localhost:${port}`),
  });
  expect(await choose(["--user=root"])).toBeUndefined();
  expect(await choose([], { ETCDCTL_ENDPOINTS: `127.0.0.1:${member}` })).toBeUndefined();
  await listen(member);
  expect(await choose()).toBeUndefined();
});

test("a new Worker's store is below its base path, unless the Worker calls members", async () => {
  await init();
  expect(findLocalStore(folder)).toMatchObject({
    url: "http://localhost:8787/store",
    script: "dev",
  });
  write({ ".dev.vars": "QUORATE_PEERS=https://deployed.example" });
  expect(findLocalStore(folder)).toBeUndefined();
});

test("a Worker without the HTTP API has no URL, and a broken project no store", async () => {
  write({ "wrangler.toml": TOML });
  await init();
  expect(findLocalStore(folder)).toMatchObject({ url: undefined });
  write({ "package.json": "{" });
  expect(findLocalStore(folder)).toBeUndefined();
});
