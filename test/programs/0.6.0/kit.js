/** What the programs share: printing a case, and starting a member or the program's Worker. */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** A result that the program knows to be wrong or unsafe. */
export class Wrong extends Error {}

const toJson = (result) =>
  JSON.stringify(result, (_, value) => (typeof value === "bigint" ? `${value}n` : value));

/** Runs a case, and prints its result. A later release may add fields to its objects, and change nothing else. */
export async function show(title, run) {
  let result;
  try {
    result = toJson((await run()) ?? null);
  } catch (error) {
    result = `${error instanceof Wrong ? "WRONG" : "FAILED"} ${JSON.stringify(error.message)}`;
  }
  console.log(`case ${title} => ${result}`);
}

/** Returns a set of names as a result to which a later release may add. */
export const setOf = (names) => Object.fromEntries([...names].map((name) => [name, true]));

/** Returns the error of a call that must fail. Its message is no part of the promise. */
export async function refusal(call) {
  try {
    await call();
  } catch (error) {
    return { ...error, name: error.name, retryable: error.retryable };
  }
  throw new Error("the call was not refused");
}

/** These belong to the HTTP server, or vary with the length of a message. */
const TRANSPORT_HEADERS = /^(connection|content-length|date|keep-alive|transfer-encoding)$/;
/** Only the presence of these headers and fields is compared. */
const VOLATILE =
  /^(message|title|x-quorate-(session|served-by|age|term)|cluster_id|member_id|raft_term)$/;
const LIST_HEADERS = /^(allow|vary|access-control-\w+-(headers|methods))$/;

/** Returns a response's status, headers and body. */
export async function responseOf(response) {
  const mask = (name, value) => (VOLATILE.test(name) ? typeof value : value);
  const headers = [...response.headers]
    .filter(([name]) => !TRANSPORT_HEADERS.test(name))
    .map(([name, value]) => [name, value.replace(/, error_description=.*/, "")])
    .map(([name, value]) => [
      name,
      LIST_HEADERS.test(name) ? setOf(value.split(", ")) : mask(name, value),
    ]);
  const text = await response.text();
  const isJson = text !== "" && response.headers.get("content-type")?.includes("json");
  const body = isJson ? JSON.parse(text, mask) : text;
  return { status: response.status, headers: Object.fromEntries(headers), body };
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
