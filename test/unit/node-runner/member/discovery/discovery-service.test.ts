/** Members that find each other in a running cluster, by etcd's own keys. */
import { expect, onTestFinished, test } from "vitest";
import type { Registry } from "../../../../../node-runner/config/discovery-config.ts";
import {
  parseEndpoint,
  type Endpoint,
} from "../../../../../node-runner/network/client/endpoint.ts";
import { METHODS } from "../../../../../node-runner/network/client/messages.ts";
import {
  decodeMessage,
  encodeMessage,
} from "../../../../../node-runner/network/client/protobuf.ts";
import { registeredCluster } from "../../../../../node-runner/member/discovery/discovery-service.ts";
import { textOf, utf8 } from "../../../../../shared/base/bytes.ts";
import { answer, refuse, ScriptedMember } from "../../../../support/peers/scripted-member.ts";

const FOLDER = "/_etcd/registry/t";

/** A store with the keys as etcd would have them, in the order in which they were made. */
async function registryWith(keys: Readonly<Record<string, string>>, failure?: [number, string]) {
  const store = new Map(Object.entries(keys));
  const failures = failure === undefined ? [] : [failure];
  const member = await ScriptedMember.start((path, stream) => {
    stream.once("data", (data: Buffer) => {
      const [problem] = failures.splice(0);
      if (problem !== undefined) return refuse(stream, ...problem);
      const message = data.subarray(5);
      if (path.endsWith("/Put")) {
        const { key, value } = decodeMessage(METHODS.put.request, message);
        store.set(textOf(key), textOf(value));
        return answer(stream, encodeMessage(METHODS.put.reply, {}));
      }
      const { key, range_end: end } = decodeMessage(METHODS.range.request, message);
      const isWanted = (each: string): boolean =>
        end.length === 0 ? each === textOf(key) : each.startsWith(textOf(key));
      const kvs = [...store]
        .filter(([each]) => isWanted(each))
        .map(([name, value]) => ({ key: utf8(name), value: utf8(value) }));
      answer(stream, encodeMessage(METHODS.range.reply, { kvs }));
    });
  });
  onTestFinished(() => member[Symbol.asyncDispose]());
  const logged: string[] = [];
  const find = (name: string, url: string) => {
    const registry: Registry = {
      token: "t",
      endpoints: [parseEndpoint(member.address, false) as Endpoint],
      dialMilliseconds: 2000,
      callMilliseconds: 2000,
      credentials: undefined,
      files: { cacert: "", cert: "", key: "" },
      skipsTlsVerify: false,
    };
    const logger = { report: (...line: unknown[]) => void logged.push(JSON.stringify(line)) };
    return registeredCluster({ name, initialAdvertisePeerUrls: [url] }, registry, logger);
  };
  return { store, find, logged };
}

test("members wait for each other, and have the same cluster then", async () => {
  // The id is as etcd makes it.
  const first = "http://localhost:3380";
  const { store, find } = await registryWith({ [`${FOLDER}/_config/size`]: "2" });
  const found = await Promise.all([find("a", first), find("b", "http://localhost:22380")]);
  const expected = { a: [first], b: ["http://localhost:22380"] };
  expect(found.map((each) => Object.fromEntries(each))).toEqual([expected, expected]);
  expect(store.get(`${FOLDER}/members/470cbcb5883809a5`)).toBe(`a=${first}`);
  // One that is started again before it has data has its place still.
  expect(Object.fromEntries(await find("a", first))).toEqual(expected);
  await expect(find("c", "http://localhost:32380")).rejects.toThrow("discovery: cluster is full");
});

test.each([
  [{}, "size key not found. Tell the registry how many members --discovery-token t is for"],
  [{ [`${FOLDER}/_config/size`]: "many" }, 'size key is bad: "many"'],
  [{ [`${FOLDER}/_config/size`]: "0" }, "size key is bad"],
  [
    { [`${FOLDER}/_config/size`]: "2", [`${FOLDER}/members/1`]: "a=http://localhost:1" },
    "each member needs a --name",
  ],
  [
    { [`${FOLDER}/_config/size`]: "2", [`${FOLDER}/members/1`]: "b=http://localhost:2380" },
    "each member needs a --name",
  ],
])("%j: the member ends, and says what to do", async (keys, text) => {
  const { find } = await registryWith(keys);
  await expect(find("a", "http://localhost:2380")).rejects.toThrow(text);
});

test("a busy registry is retried; one that refuses is not", async () => {
  const size = { [`${FOLDER}/_config/size`]: "1" };
  const busy = await registryWith(size, [4, "etcdserver: request timed out"]);
  expect((await busy.find("a", "http://localhost:2380")).size).toBe(1);
  expect(busy.logged[0]).toContain("doesn't respond yet");
  const strict = await registryWith(size, [7, "etcdserver: permission denied"]);
  const refused = strict.find("a", "http://localhost:2380");
  await expect(refused).rejects.toThrow("--discovery-endpoints: etcdserver: permission denied");
});
