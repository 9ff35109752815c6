/** Counts a call that decodes as many values as its argument says, so that a test can plant a loss of a known size. */
import { writeFileSync } from "node:fs";
import { decodeCbor, encodeCbor } from "../../../shared/wire/cbor.ts";
import { countWork } from "./meter.ts";

const CALLS = 50;
const ENCODED = encodeCbor([1, "key", [2, "value"]]);
const valuesPerCall = Number(process.argv[2]);

function work(): Promise<void> {
  for (let done = 0; done < CALLS * valuesPerCall; done += 1) decodeCbor(ENCODED);
  return Promise.resolve();
}

await countWork(CALLS, work);
writeFileSync("costs.json", JSON.stringify({ sample: await countWork(CALLS, work) }));
