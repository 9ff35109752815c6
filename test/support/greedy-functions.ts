/** Ordinary functions, whose memory depends on what their callers send. */
import { z } from "zod";
import {
  collection,
  defineFunction,
  defineFunctions,
  json,
  schema,
} from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";

const Task = z.object({
  owner: z.string(),
  slug: z.string().optional(),
  tags: z.array(z.string()),
  codes: z.array(z.string()).optional(),
});

const tasks = collection("tasks/", {
  codec: schema(Task),
  indexes: {
    byOwner: (task) => task.owner,
    bySlug: { key: (task) => task.slug, unique: true },
    byTag: { keys: (task) => task.tags },
    byCode: { keys: (task) => task.codes, unique: true },
  },
});

/** The time limits must not depend on the machine's load. */
const PATIENT = { timeoutMilliseconds: 60_000 };

export const greedy = defineFunctions({
  saveTask: defineFunction({
    ...PATIENT,
    run: (tx, task: z.infer<typeof Task>) => tasks.in(tx).put("1", task),
  }),
  validate: defineFunction({ args: [z.array(z.string())], run: (_tx, list) => list.length }),
  getAll: defineFunction({
    ...PATIENT,
    readOnly: true,
    run: async (tx, keys: string[]) => (await Promise.all(keys.map((key) => tx.get(key)))).length,
  }),
  putAll: defineFunction({
    ...PATIENT,
    run(tx, keys: string[], value: string) {
      for (const key of keys) tx.put(`written/${key}`, value);
    },
  }),
  /** A run's budget of encoding follows its time limit, so this one has a short limit. */
  overwrite: defineFunction({
    timeoutMilliseconds: 2000,
    run(tx, times: number, value: string) {
      for (let time = 0; time < times; time += 1) tx.put("written/1", value);
    },
  }),
  copyAll: defineFunction({
    ...PATIENT,
    async run(tx, keys: string[]) {
      const values = await Promise.all(keys.map((key) => tx.get(key)));
      for (const [position, key] of keys.entries()) tx.put(key, values[position] ?? "");
    },
  }),
  /** Lists the prefixes in turn, keeps what it has decoded, and returns the number of entries. */
  listAll: defineFunction({
    ...PATIENT,
    readOnly: true,
    async run(tx, prefixes: string[]) {
      const values: unknown[] = [];
      for (const prefix of prefixes) {
        const { entries } = await tx.as(json()).list({ prefix });
        for (const { value } of entries) values.push(value);
      }
      return values.length;
    },
  }),
  /** Returns a key's value, repeated. */
  repeat: defineFunction({
    readOnly: true,
    run: async (tx, key: string, times: number, _view?: number) =>
      ((await tx.get(key)) ?? "").repeat(times),
  }),
  /** Waits outside the store, as for a `fetch`. */
  wait: defineFunction({
    ...PATIENT,
    readOnly: true,
    run: (_tx, milliseconds: number, _ballast?: string) =>
      new Promise<void>((resolve) => setTimeout(resolve, milliseconds)),
  }),
});

export const SIX_MEGABYTES = [0, 1, 2, 3, 4, 5].map((part) => `large/${part}/`);

/** Writes JSON records: 1 MB below each of `SIX_MEGABYTES`, 12 MB below `huge/`, and tiny ones below `tiny/`. */
export async function fillGreedy(store: Store<string>, { tinyKeys = 0 } = {}): Promise<void> {
  const fill = (prefix: string, count: number, bytes: number) => {
    const record = (id: number): string => JSON.stringify({ id, text: "x".repeat(bytes) });
    const ids = Array.from({ length: count }, (_, id) => id);
    return store.putMany(ids.map((id) => [prefix + id, record(id)] as const));
  };
  for (const prefix of SIX_MEGABYTES) await fill(prefix, 250, 4000);
  await fill("huge/", 12, 1_000_000);
  await fill("tiny/", tinyKeys, 1);
}
