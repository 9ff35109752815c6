/**
 * Free TCP ports on 127.0.0.1, for programs that must be told a port. They lie below those that systems give out by
 * themselves (Linux: from 32768 on), so that no connection and no listener on port 0 takes one before its program
 * listens, or while that is being started again, not even one that tries to reach that very port. No port is given out
 * twice: each has a file with the process that has it, and test files run side by side. Another program may still take
 * one, which then fails loudly at its listener.
 */
import { once } from "node:events";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** No browser refuses these, as it does 10080. */
const LOWEST = 11_000;
const COUNT = 21_000;
const TRIES_MAX = 1000;

const FOLDER = join(tmpdir(), "quorate-test-ports");

/** Their programs may be down just now, and come back. */
const given = new Set<number>();

process.on("exit", () => {
  for (const port of given) rmSync(join(FOLDER, String(port)), { force: true });
});

/** Keeps a port from other tests. False: this process or another one has it. */
export function reserve(port: number): boolean {
  const file = join(FOLDER, String(port));
  mkdirSync(FOLDER, { recursive: true });
  // Workers of vitest are killed, so each run leaves its files.
  if (isLeftOver(file)) rmSync(file, { force: true });
  try {
    writeFileSync(file, String(process.pid), { flag: "wx" });
    given.add(port);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw error;
    return false;
  }
}

/** The file is there, and its process is not. */
function isLeftOver(file: string): boolean {
  try {
    process.kill(Number(readFileSync(file, "utf8")), 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "ESRCH";
  }
}

export async function freePorts(count: number): Promise<number[]> {
  const servers: Server[] = [];
  try {
    for (let tries = 0; servers.length < count; tries += 1) {
      if (tries === TRIES_MAX) throw new Error(`no ${count} free ports`);
      const port = LOWEST + Math.floor(Math.random() * COUNT);
      if (!reserve(port)) continue;
      const server = await listening(port);
      if (server !== undefined) servers.push(server);
    }
    return servers.map((server) => (server.address() as AddressInfo).port);
  } finally {
    await Promise.all(
      servers.map((server) => {
        const closed = once(server, "close");
        server.close();
        return closed;
      }),
    );
  }
}

/** Whether a program could listen on it now. */
export async function isFree(port: number): Promise<boolean> {
  const server = await listening(port);
  if (server === undefined) return false;
  const closed = once(server, "close");
  server.close();
  await closed;
  return true;
}

/** Undefined: somebody has the port. */
async function listening(port: number): Promise<Server | undefined> {
  const server = createServer().listen(port, "127.0.0.1");
  try {
    await once(server, "listening");
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    return undefined;
  }
}
