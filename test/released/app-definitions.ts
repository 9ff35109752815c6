/**
 * The collection, jobs and schedule of the app whose storage `app.ts` records. The recordings were made
 * with these definitions, so add to them, and change none.
 */
import {
  collection,
  defineFunctions,
  defineJob,
  defineSchedule,
  json,
} from "../../shared/sdk/client/index.ts";
import type { Job } from "../../shared/sdk/client/index.ts";

export interface Task {
  readonly owner: string;
  readonly due: number;
  readonly slug: string;
  readonly tags: readonly string[];
}

export const tasks = collection("tasks/", {
  codec: json<Task>(),
  indexes: {
    byOwner: (task) => [task.owner, task.due],
    bySlug: { key: (task) => task.slug, unique: true },
    byTag: { keys: (task) => task.tags },
    byOtherTypes: ({ due }) => [null, due > 0, BigInt(due), new Date(due), Uint8Array.of(0, due)],
  },
});

export const TICK_MILLISECONDS = 120_000;

export function nextTick(after: Date): Date {
  return new Date((Math.floor(after.getTime() / TICK_MILLISECONDS) + 1) * TICK_MILLISECONDS);
}

const reminders = defineJob({
  run: ({ value }: Job<string>, { store }) => store.increment(`ran/reminders/${value}`),
});

export const functions = defineFunctions({
  reminders,
  async addTask(tx, id: string, task: Task) {
    await tasks.in(tx).create(id, task);
  },
  remind(tx, id: string, at: number) {
    tx.addJob(reminders, id, { at: new Date(at) });
  },
  ticks: defineSchedule({
    times: { nextRun: nextTick },
    run: ({ time }, { store }) => store.increment(`ran/ticks/${time.getTime()}`),
  }),
});
