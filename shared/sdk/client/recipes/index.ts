/** Recipes built on keys, leases and watches: locks, elections, queues and more. */
export { Barrier, DoubleBarrier } from "./coordination/barrier.ts";
export type { BuildOptions, BuildResult } from "./collection/build.ts";
export type { CheckResult, IndexProblem, ProgressOptions } from "./collection/check.ts";
export { collection } from "./collection/collection.ts";
export type { Collection, CollectionDefinition, Records } from "./collection/collection.ts";
export type { CollectionOptions } from "./collection/declaration.ts";
export type { IndexDefinition } from "./collection/index-definition.ts";
export type { IndexKey, IndexPart, IndexRange } from "./collection/index-key.ts";
export type {
  Query,
  QueryOptions,
  QueryPage,
  RecordReadOptions,
  TxQuery,
} from "./collection/query.ts";
export type { TxRecords } from "./collection/tx-records.ts";
export { UniqueError } from "./collection/writer.ts";
export { Election } from "./coordination/election.ts";
export type { Leader, Leadership } from "./coordination/election.ts";
export { idleLease } from "./coordination/idle-lease.ts";
export { DeadLetter, JobQueue } from "./jobs/job-queue.ts";
export type { AddOptions, AddedJob, JobCounts, JobOptions } from "./jobs/job-queue.ts";
export { JobError } from "./jobs/job.ts";
export type { Job, JobHandler, WorkOptions } from "./jobs/job.ts";
export type { JobWorker } from "./jobs/job-worker.ts";
export { LiveRange, LiveValue } from "./live/live.ts";
export type { LiveRangeOptions } from "./live/live.ts";
export type { LiveQuery } from "./live/live-query.ts";
export { PartlyWrittenError, getMany, putMany } from "./many-keys.ts";
export type { GetManyOptions } from "./many-keys.ts";
export { Mutex, ReadWriteLock, Semaphore } from "./coordination/mutex.ts";
export {
  ConflictError,
  create,
  getAndDelete,
  increment,
  replace,
  secondsLeft,
  update,
} from "./one-key.ts";
export type { IncrementOptions, Seen } from "./one-key.ts";
export { listPage, listPages } from "./pages.ts";
export type { Page, PageOptions } from "./pages.ts";
export { PriorityQueue, Queue } from "./coordination/queue.ts";
export type { QueueItem } from "./coordination/queue.ts";
export { Quotas } from "./quotas.ts";
export type { Quota } from "./quotas.ts";
export type { QuotaLimits } from "../../../wire/quota-keys.ts";
export type { RateLimitResult } from "./rate-limiter/algorithm.ts";
export { RateLimiter } from "./rate-limiter/rate-limiter.ts";
export type {
  RateLimiterOptions,
  TakeOptions,
  Transactional,
} from "./rate-limiter/rate-limiter.ts";
export type { OutagePolicy } from "./rate-limiter/shared-limit.ts";
export { schedule } from "./jobs/schedule.ts";
export type { Schedule, ScheduleOptions, Tick, Ticks } from "./jobs/schedule.ts";
export { Services, register } from "./coordination/services.ts";
export type { Balance, Registration, ServiceEndpoint } from "./coordination/services.ts";
export { Session, openSession, stayPresent } from "./coordination/session.ts";
export type { AnyStore, HoldOptions, Presence, SessionOptions } from "./coordination/session.ts";
export { StmRun, atomically } from "./atomically/stm.ts";
export type { ListOptions } from "./atomically/stm.ts";
export type { WaitOptions } from "./signals.ts";
export type { Holding } from "./coordination/wait-queue.ts";
