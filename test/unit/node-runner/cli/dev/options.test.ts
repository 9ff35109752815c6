/**
 * The ports of `npm start`: the same for the same options, for ever, and none twice.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { parseStartOptions } from "../../../../../node-runner/cli/dev/options.ts";

const portsOf = (...args: string[]): number[] =>
  parseStartOptions(args).members.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]);

test("ports are far apart as long as the port range allows", () => {
  expect(portsOf()).toEqual([2379, 2380, 22_379, 22_380, 32_379, 32_380]);
  expect(portsOf("--port=35534")).toEqual([35_534, 35_535, 55_534, 55_535, 65_534, 65_535]);
  expect(portsOf("--members=1", "--port=65534")).toEqual([65_534, 65_535]);
});

test("any port serves for one, three and five members, beside the edge", () => {
  expect(portsOf("--port=40000")).toEqual([40_000, 40_001, 40_002, 40_003, 40_004, 40_005]);
  expect(portsOf("--port=65535")).toEqual([65_535, 65_534, 65_533, 65_532, 65_531, 65_530]);
  for (const members of [1, 3, 5]) {
    for (let port = 1; port <= 65_535; port += 1) {
      const options = parseStartOptions([`--members=${members}`, `--port=${port}`]);
      const all = options.members.flatMap(({ clientPort, peerPort }) => [clientPort, peerPort]);
      const isRight =
        all[0] === port &&
        new Set([...all, options.edgePort]).size === 2 * members + 1 &&
        Math.min(...all) > 0 &&
        Math.max(...all) <= 65_535;
      if (!isRight) throw new Error(`--members=${members} --port=${port}: ${all.join()}`);
    }
  }
});

test("the edge avoids the members' ports, unless its port is given", () => {
  expect(parseStartOptions(["--port=8786"]).edgePort).toBe(8788);
  expect(parseStartOptions([]).edgePort).toBe(8787);
  expect(() => parseStartOptions(["--port=8786", "--edge-port=8787"])).toThrow(
    "port 8787 is assigned to both peer1 and the edge",
  );
});

test("a serverless store gets a voter count only from --members", () => {
  expect(parseStartOptions(["--serverless"])).toMatchObject({ members: [], voters: undefined });
  expect(parseStartOptions(["--serverless", "--members=3"]).voters).toBe(3);
});
