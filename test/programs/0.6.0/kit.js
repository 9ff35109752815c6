/** What the programs share: printing a case, and starting a member or the program's Worker. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** A result that the program knows to be wrong or unsafe. */
export class Wrong extends Error {}

/** Runs a case, and prints its result. */
export async function show(title, run) {
  const plain = (_, value) => (typeof value === "bigint" ? `${value}n` : value);
  let result;
  try {
    result = JSON.stringify(await run(), plain);
  } catch (error) {
    result = `${error instanceof Wrong ? "WRONG" : "FAILED"} ${JSON.stringify(error.message)}`;
  }
  console.log(`case ${title} => ${result}`);
}

/** Returns the status with which a call is refused. Its message is no part of the promise. */
export async function refusal(call) {
  try {
    await call();
  } catch (error) {
    return error.status ?? error.name;
  }
  throw new Error("the call was not refused");
}

/** A case for a limit: `call` must accept `within`, and refuse `beyond`. */
export function showLimit(title, call, within, beyond = within + 1) {
  return show(title, async () => {
    await call(within);
    return refusal(() => call(beyond));
  });
}

/** A case that prints the largest size which `call` accepts. It must accept `within`, and refuse `beyond`. */
export function showLargest(title, call, within, beyond) {
  return show(title, async () => {
    await call(within);
    const status = await refusal(() => call(beyond));
    while (beyond - within > 1) {
      const size = Math.floor((within + beyond) / 2);
      const isAccepted = await call(size).then(
        () => true,
        () => false,
      );
      if (isAccepted) within = size;
      else beyond = size;
    }
    return [within, status];
  });
}

/** Waits for a truthy result. */
export async function until(read, attempts = 1000) {
  for (let attempt = 0; attempt < attempts; attempt += 1) {
    const result = await read();
    if (result) return result;
    await sleep(20);
  }
  throw new Error("the awaited state never came");
}

export const times = (count, make) =>
  Array.from({ length: count }, (_, position) => make(position));

/** Returns the exit code and the standard output of a `quorate` command. */
export function runCommand(line) {
  const args = [process.env.PROGRAM_COMMAND, ...line.split(" ")];
  return new Promise((resolve) => {
    execFile(process.execPath, args, (error, output) => resolve([error?.code ?? 0, output]));
  });
}

export async function startMember(...moreFlags) {
  const { startQuorate } = await import("quorate/node");
  const [url, peerUrl] = process.env.PROGRAM_PORTS.split(",").map(
    (port) => `http://127.0.0.1:${port}`,
  );
  const flags = [
    "--data-dir=data",
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
    `--initial-cluster=default=${peerUrl}`,
  ];
  const member = await startQuorate([...flags, ...moreFlags], { log: () => undefined });
  return { url, stop: () => member.stop() };
}

export const SECRET = "the-secret-of-a-program-0123456789";

/** `objects` and `entrypoints` map the names of further bindings to the Worker's classes. */
export async function startWorker({ objects = {}, entrypoints = {} } = {}) {
  const { Miniflare, convertV4MiniflareOptions } = await import("miniflare");
  const bind = (classes, make) =>
    Object.fromEntries(Object.entries(classes).map(([name, each]) => [name, make(each)]));
  const worker = {
    name: "app",
    modules: [{ type: "ESModule", path: "index.js", contents: readFileSync("worker.js", "utf8") }],
    compatibilityDate: "2026-11-02",
    compatibilityFlags: ["nodejs_compat"],
    bindings: { QUORATE_SECRET: SECRET },
    durableObjects: bind({ PEER: "PeerObject", ...objects }, (className) => ({
      className,
      useSQLite: true,
    })),
    serviceBindings: bind(entrypoints, (entrypoint) => ({ name: "app", entrypoint })),
  };
  const runtime = new Miniflare(
    convertV4MiniflareOptions({ host: "127.0.0.1", port: 0, cf: false, workers: [worker] }),
  );
  return { url: (await runtime.ready).origin, stop: () => runtime.dispose() };
}
