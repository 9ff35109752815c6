/**
 * A preload that slows a member's log. Each write of a record takes the milliseconds that the file
 * `DATA_DIR.delay` names. That is read again while the write waits, so that a test can end a hang.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const POLL_MILLISECONDS = 20;
const FLAG = "--data-dir=";
/** A slot of the receipt, which is shorter than any record. */
const RECEIPT_BYTES = 32;
const path = `${process.argv.find((word) => word.startsWith(FLAG))?.slice(FLAG.length)}.delay`;

function afterDelay(run: () => void, began = performance.now()): void {
  const delay = fs.existsSync(path) ? Number(fs.readFileSync(path, "utf8")) : 0;
  if (performance.now() - began >= delay) run();
  else setTimeout(() => afterDelay(run, began), POLL_MILLISECONDS);
}

for (const name of ["write", "writev"] as const) {
  const write = fs[name] as (...args: unknown[]) => void;
  const slowed = (...args: unknown[]): void => {
    const isRecord = typeof args.at(-2) === "number" && args[3] !== RECEIPT_BYTES;
    if (isRecord) afterDelay(() => write(...args));
    else write(...args);
  };
  Object.assign(fs, { [name]: slowed });
}
syncBuiltinESMExports();
