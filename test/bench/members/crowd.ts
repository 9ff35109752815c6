/**
 * Benchmark of many clients that read the whole store at once, as after a restart. It measures
 * latency and the memory of a single member, for etcd and Quorate.
 *
 *     npm run bench -- crowd [--clients 60] [--keys 200000] [--side quorate]
 *
 * The clients discard the responses, because keeping them would take more memory than the member
 * does.
 */
import { connect, type ClientHttp2Session } from "node:http2";
import { parseArgs } from "node:util";
import { create, toBinary } from "@bufbuild/protobuf";
import { RangeRequestSchema } from "../../../shared/api/gen/etcdserverpb/rpc_pb.js";
import { putAll } from "../comparison/big-store.ts";
import { usageOfAll } from "../process-usage.ts";
import { sleep } from "../load/run.ts";
import { type Side, SIDES, startSide } from "../comparison/sides.ts";

const MIB = 1024 * 1024;
const WINDOW_BYTES = 16 * MIB;
const ALL = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };

async function connected(address: string): Promise<ClientHttp2Session> {
  const session = connect(`http://${address}`, { settings: { initialWindowSize: WINDOW_BYTES } });
  await new Promise((resolve, reject) => session.once("connect", resolve).once("error", reject));
  session.setLocalWindowSize(WINDOW_BYTES);
  return session;
}

/** Resolves with the size of the response in bytes. */
function readAll(session: ClientHttp2Session): Promise<number> {
  const message = toBinary(RangeRequestSchema, create(RangeRequestSchema, ALL));
  const stream = session.request({
    ":method": "POST",
    ":path": "/etcdserverpb.KV/Range",
    "content-type": "application/grpc",
    te: "trailers",
  });
  stream.end(Buffer.concat([Buffer.of(0, 0, 0, 0, message.length), message]));
  return new Promise((resolve, reject) => {
    let bytes = 0;
    stream.on("data", (chunk: Buffer) => (bytes += chunk.length));
    stream.on("error", reject);
    stream.on("trailers", ({ "grpc-status": status }) => {
      if (status === "0") resolve(bytes);
      else reject(new Error(`status ${String(status)}`));
    });
  });
}

async function measure(side: Side, clients: number, keys: number) {
  const server = await startSide(side, 1);
  try {
    const [address = ""] = server.addresses;
    await putAll(address, { keys, seed: 1 });
    const sessions = await Promise.all(Array.from({ length: clients }, () => connected(address)));
    const before = usageOfAll(server.pids).anonymousBytes;
    let most = before;
    const state = { isDone: false };
    const watching = (async () => {
      for (; !state.isDone; await sleep(20)) {
        most = Math.max(most, usageOfAll(server.pids).anonymousBytes);
      }
    })();
    const began = performance.now();
    const seconds: number[] = [];
    const answers = sessions.map(async (session) => {
      const bytes = await readAll(session);
      seconds.push((performance.now() - began) / 1000);
      return bytes;
    });
    const [bytes = 0] = await Promise.all(answers).finally(() => (state.isDone = true));
    await watching;
    for (const session of sessions) session.destroy();
    const [first, median, last] = [0, clients >> 1, clients - 1].map((at) => seconds[at] ?? 0);
    const cells = [side, clients, (bytes / MIB).toFixed(0)];
    for (const each of [first, median, last]) cells.push((each ?? 0).toFixed(1));
    for (const each of [before, most]) cells.push((each / MIB).toFixed(0));
    console.log(`| ${cells.join(" | ")} |`);
  } finally {
    await server.stop();
  }
}

const { values } = parseArgs({
  options: {
    clients: { type: "string", default: "60" },
    keys: { type: "string", default: "200000" },
    side: { type: "string" },
  },
});
console.log(
  "| side | clients | MiB each | first answer, s | median, s | last, s | memory before, MiB | at most, MiB |",
);
console.log(`|${" --- |".repeat(8)}`);
for (const side of SIDES.filter((each) => each === (values.side ?? each))) {
  await measure(side, Number(values.clients), Number(values.keys));
}
