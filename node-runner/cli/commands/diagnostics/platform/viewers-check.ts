/**
 * Checks that a store's clock keeps up while a crowd of live functions runs, and that every viewer
 * gets a change.
 *
 * An app's own functions may do anything, so the viewers follow a built-in one. The only built-in
 * functions that read keys are those for collections, so the Worker must declare a collection.
 */
import { RpcError } from "../../../../../shared/api/errors.ts";
import type { Admin, CollectionInfo } from "../../../../../shared/sdk/client/functions/admin.ts";
import { LiveFunction, functionsOf } from "../../../../../shared/sdk/client/index.ts";
import { RECORDS } from "../../../../../shared/sdk/client/collections/layout.ts";
import { ClockSamples, SAMPLE_MILLISECONDS } from "./clock-samples.ts";
import { secondsText } from "./scratch.ts";
import type { Check, Finding, Scratch } from "./scratch.ts";

/** Together they are the default limit of one caller's live functions. */
const SOCKETS = 4;
const VIEWERS_PER_SOCKET = 50;
/** Each run lists them all, so that the runs of one change outlast the clock's tolerance. */
const RECORD_COUNT = 100;
/** A deployment may allow a caller fewer live functions, and a slow one may not run them all in time. */
const INCONCLUSIVE = /QUORATE_MAX_LIVE_FUNCTIONS|timed out/;

export const viewersCheck: Check<"viewers"> = {
  lines: ["viewers"],
  voters: 1,
  async run(scratch) {
    let collections: readonly CollectionInfo[];
    try {
      collections = await functionsOf<Admin>(scratch.connect())["quorate.collections"]();
    } catch (error) {
      if (!(error instanceof RpcError && error.status === "unimplemented")) throw error;
      return skipped("the Worker declares no functions, so it has no live viewers");
    }
    const [first] = collections;
    if (first === undefined) {
      return skipped("the Worker declares no collection, and the viewers need one to read");
    }
    const place = first.namespaces.replaceAll("*", "check") + first.prefix;
    return { viewers: await watchTogether(scratch, place) };
  },
};

function skipped(text: string): { viewers: Finding } {
  return { viewers: { result: "skipped", text } };
}

async function watchTogether(scratch: Scratch, place: string): Promise<Finding> {
  const store = scratch.connect();
  // The function also lists records that the collection's codec rejects.
  const keyOf = (number: number): string => `${place}${RECORDS}${number}`;
  scratch.step = `writing ${RECORD_COUNT} records`;
  await store.putMany(
    Array.from({ length: RECORD_COUNT }, (_, number) => [keyOf(number), "{}"] as const),
  );
  const clock = new ClockSamples(scratch);
  await clock.calibrate();
  const began = performance.now();
  const viewers = Array.from({ length: SOCKETS }, () => {
    const rows = functionsOf<Admin>(scratch.connect())["quorate.rows"];
    // Their arguments differ, so that no two viewers share a run.
    return Array.from({ length: VIEWERS_PER_SOCKET }, (_, number) => {
      const options = { limit: RECORD_COUNT + 1 + number };
      return new LiveFunction(rows, place, { options });
    });
  }).flat();

  const isCurrent = ({ current }: (typeof viewers)[number]): boolean =>
    current.error !== undefined || current.value?.rows.length === RECORD_COUNT + 1;
  const change = async (): Promise<void> => {
    scratch.step = `waiting for ${viewers.length} viewers to get a change`;
    await store.put(keyOf(RECORD_COUNT), "{}");
    while (!viewers.every(isCurrent)) await scratch.pause(SAMPLE_MILLISECONDS);
  };
  scratch.step = `starting ${viewers.length} live functions`;
  await clock.sampleDuring(Promise.all(viewers.map(({ ready }) => ready)));
  await clock.sampleDuring(change());

  const errors = viewers.flatMap(({ current }) => current.error ?? []);
  const during = `${viewers.length - errors.length} live viewers started and got a change in ${secondsText(performance.now() - began)}`;
  const finding = clock.finding(`while ${during}`);
  const [error] = errors;
  if (error === undefined || finding.result === "failed") return finding;
  const isInconclusive = errors.every(({ message }) => INCONCLUSIVE.test(message));
  const text = `${finding.text}; ${errors.length} more got an error: ${error.message}`;
  return { result: isInconclusive ? "unknown" : "failed", text };
}
