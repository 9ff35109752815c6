/** The data that a function's error carries to its caller. */
import { afterAll, expect, test } from "vitest";
import { z } from "zod";
import { encodeError, decodeOutcome } from "../../../../shared/sdk/client/functions/outcome.ts";
import {
  FunctionError,
  collection,
  defineFunction,
  defineFunctions,
  functionsOf,
} from "../../../../shared/sdk/client/index.ts";
import { startTestCluster } from "../../../../shared/sdk/testing/index.ts";
import { useVirtualTime } from "../../../support/virtual-time.ts";

useVirtualTime();

const users = collection("users/", {
  indexes: { byName: { key: ({ name }: { name: string }) => name, unique: true } },
});

let thrown: unknown;
const functions = defineFunctions({
  fail() {
    throw thrown;
  },
  register: defineFunction({
    args: [z.string(), z.object({ name: z.string().min(1, "enter a name") })],
    run: (tx, id, user) => users.in(tx).put(id, user),
  }),
});

const cluster = await startTestCluster({ functions });
const api = functionsOf<typeof functions>(cluster.connect());
afterAll(() => cluster.stop());

const withData = (data: unknown) => new FunctionError({ message: "taken", data });

test.each([
  ["a FunctionError", withData({ free: ["7A"] }), "taken", { free: ["7A"] }],
  ["an object", { seat: 7 }, "the function threw an object: see the error's data", { seat: 7 }],
  ["an object with a message", { message: "taken" }, "taken", { message: "taken" }],
  ["a library's error", Object.assign(new Error("403"), { data: "secret" }), "403", undefined],
  ["too much data", withData("x".repeat(4000)), "taken (its data is too large)", undefined],
  ["a bigint", withData(7n), "taken (its data has no JSON form)", undefined],
])("a function that throws %s", async (_name, error, message, data) => {
  thrown = error;
  await expect(api.fail()).rejects.toMatchObject({ status: "unknown", message, data });
});

test("a rejected argument has its issues, and a unique index its name but not its holder", async () => {
  const issues = [{ message: "enter a name", path: ["name"] }];
  await expect(api.register("1", { name: "" })).rejects.toHaveProperty("data", {
    argument: 2,
    issues,
  });
  await api.register("1", { name: "Ada" });
  await expect(api.register("2", { name: "Ada" })).rejects.toHaveProperty("data", {
    index: "byName",
    id: "2",
  });
});

test("an accident whose message is hidden has no data either", () => {
  const outcome = encodeError({ issues: ["secret"] }, "see the log");
  expect(() => decodeOutcome(outcome)).toThrow(expect.objectContaining({ data: undefined }));
});
