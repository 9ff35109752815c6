/** A command without a target reaches the local store of its project, and never a deployed one. */
import { once } from "node:events";
import { createServer } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import type { Command } from "../../../../../node-runner/cli/command.ts";
import { flagsOf } from "../../../../../node-runner/cli/command-table.ts";
import { calledBy, runCommand } from "../../../../../node-runner/cli/commands.ts";
import { readArguments } from "../../../../../node-runner/cli/input/arguments.ts";
import { findLocalStore } from "../../../../../node-runner/cli/project/local-store.ts";
import { confirmDeletion } from "../../../../../node-runner/cli/target/confirm.ts";
import { freePorts } from "../../../../support/processes/ports.ts";
import { TOML, folder, init, read, useProjectFolder, write } from "./project-folder.ts";

useProjectFolder();

/** Starts a server that refuses each request, and returns the credentials that it gets. */
async function listen(port: number | undefined): Promise<unknown[]> {
  const credentials: unknown[] = [];
  const server = createServer((request, response) => {
    credentials.push(request.headers.authorization);
    response.writeHead(403, { connection: "close" }).end();
  });
  onTestFinished(() => void server.close());
  await once(server.listen(port, "127.0.0.1"), "listening");
  return credentials;
}

/** Moves the default address to a free port, since the machine may run a member at the real one. */
function moveDefault(port: number | undefined): void {
  const get = calledBy(["get"])?.commands[0] as Command;
  const flag = flagsOf(get).find(({ name }) => name === "endpoints") as { default: string };
  const before = { ...flag };
  onTestFinished(() => void Object.assign(flag, before));
  flag.default = `127.0.0.1:${port}`;
  expect(readArguments(get, flagsOf(get), []).list("endpoints")).toEqual([flag.default]);
}

async function errorsOfGet(...flags: string[]): Promise<string> {
  let errors = "";
  const args = ["get", "a", "--dial-timeout=1s", "--command-timeout=2s", ...flags];
  await runCommand(args, { out: () => undefined, err: (text) => void (errors += text) });
  return errors;
}

test("the local store is chosen only if it runs, no member does, and no target is named", async () => {
  const [member, port] = await freePorts(2);
  moveDefault(member);
  await init("--beside");
  write({
    "store-worker/wrangler.jsonc": read("store-worker/wrangler.jsonc").replace("8787", `${port}`),
    "store-worker/.dev.vars": `QUORATE_SECRET=local\nQUORATE_URL=http://127.0.0.1:${member}`,
  });
  const cwd = vi.spyOn(process, "cwd").mockReturnValue(join(folder, "src"));
  onTestFinished(() => cwd.mockRestore());
  vi.stubEnv("ETCDCTL_TOKEN", "deployed");

  expect(await errorsOfGet()).toContain("start it with `npm run store:dev`");
  const credentials = await listen(port);
  expect(await errorsOfGet()).toContain(`local store at http://localhost:${port}`);
  expect(await errorsOfGet(`--endpoints=127.0.0.1:${member}`)).toContain(
    "Does a member run there?",
  );
  await listen(member);
  expect(await errorsOfGet()).not.toContain("local store");
  expect(credentials).toEqual(["Bearer local"]);
});

test("--yes doesn't apply to a member that answers in place of the local store", async () => {
  await init();
  const cwd = vi.spyOn(process, "cwd").mockReturnValue(folder);
  onTestFinished(() => cwd.mockRestore());
  const reset = calledBy(["reset"])?.commands[0] as Command;
  const output = { out: () => undefined, err: () => undefined, draw: () => undefined };
  const confirm = (...args: string[]): Promise<void> =>
    confirmDeletion(readArguments(reset, flagsOf(reset), args), output, "all");
  await expect(confirm("--yes")).rejects.toThrow("not this project's store");
  await confirm("--yes", "--endpoints=127.0.0.1:2379");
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

test.each([
  "--remote",
  "--env staging",
  "-e staging",
  "--config other.jsonc",
  "--var QUORATE_PEERS:x",
])("a dev server with %s may lead to a deployed store, and isn't chosen", async (flags) => {
  await init();
  write({ "package.json": read("package.json").replace("wrangler dev", `wrangler dev ${flags}`) });
  expect(findLocalStore(folder)).toBeUndefined();
});

test.each(["HTTP/1.1 400 Bad Request\r\n\r\n", ""])(
  "a server that responds to gRPC with %j may be an edge",
  async (response) => {
    const [port] = await freePorts(1);
    const server = createTcpServer((socket) => {
      socket.on("error", () => undefined);
      socket.resume().end(response);
    });
    onTestFinished(() => void server.close());
    await once(server.listen(port, "127.0.0.1"), "listening");
    expect(await errorsOfGet(`--endpoints=127.0.0.1:${port}`)).toContain("name it with --edge");
  },
);
