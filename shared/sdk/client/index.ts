/**
 * Quorate's TypeScript client for Node, browsers and Workers: `quorate/client`. Start with
 * `connect`, which returns a `Store`.
 */
export { ERROR_CODES, RpcError } from "../../api/errors.ts";
export type { ErrorCode, Outcome, StatusName } from "../../api/errors.ts";
export type { Bytes } from "../../base/bytes.ts";
export type { Member } from "../../wire/link.ts";
export type { CallOptions } from "../../transport/caller.ts";
export { connect } from "./store/connect.ts";
export type { ConnectOptions } from "./store/connect.ts";
export type { Connection } from "../../transport/connection.ts";
export type { Consistency } from "./data/consistency.ts";
export type { Fetcher } from "../../transport/fetcher.ts";
export { functionsOf } from "./functions/client.ts";
export type { FunctionClient } from "./functions/client.ts";
export { defineFunction, defineJob, defineSchedule } from "./functions/definitions.ts";
export type {
  Definition,
  FunctionCaller,
  FunctionDefinition,
  FunctionOptions,
  FunctionTx,
  JobContext,
  JobDefinition,
  ScheduleDefinition,
  SharedTx,
} from "./functions/definitions.ts";
export { defineFunctions } from "./functions/functions.ts";
export type { Definitions, Functions } from "./functions/functions.ts";
export { LiveFunction } from "./functions/live-function.ts";
export type { LiveResult, QueryWithInitial } from "./functions/live-function.ts";
export { FunctionError } from "./functions/outcome.ts";
export { runJobs } from "./functions/run-jobs.ts";
export type { RunJobsOptions, RunningJobs } from "./functions/run-jobs.ts";
export type { Key, Selector } from "./data/keys.ts";
export { confirmHeld } from "./store/confirm.ts";
export type { Lease, LeaseOptions } from "./store/lease.ts";
export { compare, get, key, nested, put, remove } from "./data/operations.ts";
export type {
  AnyOperation,
  BoundGet,
  BoundOperation,
  BoundPut,
  BoundRemove,
  BoundTxn,
  Comparand,
  CompareSign,
  Condition,
  ExpiryOptions,
  GetOperation,
  GetResult,
  KeyConditions,
  NestedResult,
  Operation,
  OperationResult,
  PutOperation,
  PutOptions,
  PutResult,
  RangeOptions,
  RemoveOperation,
  RemoveOptions,
  RemoveResult,
  Transaction,
  TxnOperation,
} from "./data/operations.ts";
export type { OrderOptions } from "./data/order.ts";
export type { ClientPlatform, FetchLike, SocketLike } from "../../transport/platform.ts";
export { Store } from "./store/store.ts";
export type { BasicStore, Deleted, Listing, ReadOptions, Written } from "./data/basic-store.ts";
export type { Status } from "./store/store.ts";
export { tokenFrom } from "../../transport/token.ts";
export type { Credentials } from "../../transport/token.ts";
export { TxnBuilder } from "./data/txn.ts";
export type { TxnResult } from "./data/txn.ts";
export { plain } from "./data/plain.ts";
export type { PlainEntry, PlainListing } from "./data/plain.ts";
export { Entry, ValueError, bytes, json, schema, text } from "./data/values.ts";
export type { Codec, EntryJson, SchemaIssue, StandardSchema } from "./data/values.ts";
export type { ViewOperations } from "./data/view-operations.ts";
export { CompactedError, Watch } from "./store/watch.ts";
export type { WatchEvent, WatchOptions } from "./store/watch.ts";
export { watched } from "./store/binding-watch.ts";
export type { BoundWatch } from "./store/binding-watch.ts";
export { Barrier, DoubleBarrier } from "./coordination/barrier.ts";
export type { BuildOptions, BuildResult } from "./collections/build.ts";
export type { CheckResult, IndexProblem, ProgressOptions } from "./collections/check.ts";
export { collection } from "./collections/collection.ts";
export type { Collection, CollectionDefinition, Records } from "./collections/collection.ts";
export type { CollectionOptions } from "./collections/declaration.ts";
export type { IndexDefinition } from "./collections/index-definition.ts";
export type { IndexKey, IndexPart, IndexRange } from "./collections/index-key.ts";
export type {
  Query,
  QueryOptions,
  QueryPage,
  RecordReadOptions,
  TxQuery,
} from "./collections/query.ts";
export type { TxRecords } from "./collections/tx-records.ts";
export { UniqueError } from "./collections/writer.ts";
export { Election } from "./coordination/election.ts";
export type { Leader, Leadership } from "./coordination/election.ts";
export { idleLease } from "./coordination/idle-lease.ts";
export { DeadLetter, JobQueue } from "./jobs/job-queue.ts";
export type { AddOptions, AddedJob, JobCounts, JobOptions } from "./jobs/job-queue.ts";
export { JobError } from "./jobs/job.ts";
export type { Job, JobHandler, WorkOptions } from "./jobs/job.ts";
export type { JobWorker } from "./jobs/job-worker.ts";
export { LiveRange, LiveValue } from "./live/live.ts";
export type { InitialEntries, LiveRangeOptions } from "./live/live.ts";
export type { LiveQuery } from "./live/live-query.ts";
export { PartlyWrittenError, getMany, putMany } from "./store/many-keys.ts";
export type { GetManyOptions } from "./store/many-keys.ts";
export { Mutex, ReadWriteLock, Semaphore } from "./coordination/mutex.ts";
export {
  ConflictError,
  create,
  getAndDelete,
  increment,
  replace,
  secondsLeft,
  update,
} from "./store/one-key.ts";
export type { IncrementOptions, Seen } from "./store/one-key.ts";
export { listPage, listPages } from "./store/pages.ts";
export type { Page, PageOptions } from "./store/pages.ts";
export { PriorityQueue, Queue } from "./coordination/queue.ts";
export type { QueueItem } from "./coordination/queue.ts";
export { Quotas } from "./limits/quotas.ts";
export type { Quota } from "./limits/quotas.ts";
export type { QuotaLimits } from "../../wire/quota-keys.ts";
export type { RateLimitResult } from "./limits/algorithm.ts";
export { RateLimiter } from "./limits/rate-limiter.ts";
export type { RateLimiterOptions, TakeOptions, Transactional } from "./limits/rate-limiter.ts";
export type { OutagePolicy } from "./limits/shared-limit.ts";
export { schedule } from "./jobs/schedule.ts";
export type { Schedule, ScheduleOptions, Tick, Ticks } from "./jobs/schedule.ts";
export { Services, register } from "./coordination/services.ts";
export type { Balance, Registration, ServiceEndpoint } from "./coordination/services.ts";
export { Session, openSession, stayPresent } from "./coordination/session.ts";
export type { AnyStore, HoldOptions, Presence, SessionOptions } from "./coordination/session.ts";
export { StmRun, atomically } from "./transactions/stm.ts";
export type { ListOptions } from "./transactions/stm.ts";
export type { WaitOptions } from "../../transport/signals.ts";
export type { Holding, LockOptions } from "./coordination/wait-queue.ts";

// These are internal. TypeScript must be able to name them when a library exports a store's `scope`.
export type {
  /** @deprecated Only the SDK uses this. */
  Caller,
} from "../../transport/caller.ts";
export type {
  /** @deprecated Only the SDK uses this. */
  ClientCache,
} from "./store/cache/client-cache.ts";
export type {
  /** @deprecated Only the SDK uses this. */
  ClientCore,
} from "./store/core.ts";
export type {
  /** @deprecated Only the SDK uses this. */
  View,
} from "./data/operations.ts";
