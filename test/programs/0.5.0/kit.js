/** What the programs share. Each release has its own copy, because a released folder never changes. */
import { execFile } from "node:child_process";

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
