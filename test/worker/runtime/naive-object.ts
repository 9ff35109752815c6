/**
 * A Worker whose objects ignore the platform's limits, for the tests of the strict platform. A POST
 * of `{ object, method, values }` calls a method.
 */
import { DurableObject } from "cloudflare:workers";

interface Env {
  readonly PEER: { getByName(name: string): Stub };
  readonly BUCKET: R2Bucket;
  readonly COLOR: string;
}

type Stub = Pick<PeerObject, "describe" | "bounce">;

function pause(milliseconds: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, milliseconds));
}

export class PeerObject extends DurableObject<Env> {
  readonly #sql = this.ctx.storage.sql;
  readonly #alarmDelays: number[] = [];
  #alarmAt = 0;
  #held = new Uint8Array();
  #partner: Stub | undefined;

  constructor(context: DurableObjectState, env: Env) {
    super(context, env);
    this.#sql.exec("CREATE TABLE IF NOT EXISTS blobs (blob BLOB)");
  }

  async describe(): Promise<{ name: string | undefined; color: string }> {
    return { name: this.ctx.id.name, color: this.env.COLOR };
  }

  async chain(steps: number): Promise<{ elapsed: number; hasLaterRun: boolean }> {
    const began = Date.now();
    let hasLaterRun = false;
    setTimeout(() => (hasLaterRun = true), 1);
    for (let step = 0; step < steps; step += 1) {
      await pause(0);
      this.#work();
    }
    return { elapsed: Date.now() - began, hasLaterRun };
  }

  tickForever(): void {
    setInterval(() => this.#work(), 5);
  }

  restart(): void {
    this.ctx.abort("restarted");
  }

  waitOnce(milliseconds: number): void {
    setTimeout(() => undefined, milliseconds);
  }

  /** Reads the clock as a member does to start a TTL. The platform knows a member by its log's table. */
  stamp(): number {
    this.#sql.exec("CREATE TABLE IF NOT EXISTS log_state (term)");
    return Date.now();
  }

  /** Sets a chain of timers, each of which takes longer than its delay. */
  lag(steps: number): void {
    void this.chain(steps);
  }

  /** Keeps this many bytes in place of those before. */
  hold(bytes: number): number {
    this.#held = new Uint8Array(bytes);
    return this.#held.length;
  }

  send(bytes: number): void {
    const { 0: client, 1: server } = new WebSocketPair();
    server.accept();
    server.send(new Uint8Array(bytes));
    server.close();
    client.accept();
  }

  respond(bytes: number): Uint8Array {
    return new Uint8Array(bytes);
  }

  async fetchTimes(url: string, times: number): Promise<number> {
    for (let count = 0; count < times; count += 1) await (await fetch(url)).text();
    return times;
  }

  insert(count: number, bytes: number): number {
    for (let row = 0; row < count; row += 1) {
      this.#sql.exec("INSERT INTO blobs VALUES (?)", new ArrayBuffer(bytes));
    }
    return count;
  }

  writePages(count: number): void {
    this.#sql.exec("CREATE TABLE IF NOT EXISTS g1_pages (id)");
    for (let id = 0; id < count; id += 1) {
      this.#sql.exec("INSERT OR REPLACE INTO g1_pages VALUES (?)", id);
    }
  }

  read(count: number): number {
    return [...this.#sql.exec("SELECT blob FROM blobs LIMIT ?", count)].length;
  }

  clear(): void {
    this.#sql.exec("DELETE FROM blobs");
  }

  async twiceOnOneStub(name: string): Promise<string[]> {
    const stub = this.env.PEER.getByName(name);
    const outcome = (): Promise<string> =>
      stub.describe().then(
        () => "served",
        (error: object) => ("overloaded" in error ? "overloaded" : "failed"),
      );
    return [await outcome(), await outcome()];
  }

  async fanOut(names: string[]): Promise<number> {
    return (await Promise.all(names.map((name) => this.env.PEER.getByName(name).describe())))
      .length;
  }

  /** Makes `count` calls of one object, and then waits for a call of another. */
  callBehind(name: string, count: number, milliseconds: number): Promise<string> {
    void this.fanOut(Array.from({ length: count }, () => name));
    const served = this.fanOut(["healthy"]).then(() => "served");
    return Promise.race([served, pause(milliseconds).then(() => "blocked")]);
  }

  async bounce(partner: string, times: number): Promise<void> {
    this.#partner ??= this.env.PEER.getByName(partner);
    if (times > 0) await this.#partner.bounce(this.ctx.id.name ?? "", times - 1);
  }

  setAlarmNow(): Promise<void> {
    this.#alarmAt = Date.now();
    return this.ctx.storage.setAlarm(this.#alarmAt);
  }

  override alarm(): void {
    this.#alarmDelays.push(Date.now() - this.#alarmAt);
  }

  alarmDelays(): number[] {
    return this.#alarmDelays;
  }

  async useBucket(milliseconds: number): Promise<void> {
    const { BUCKET } = this.env;
    await Promise.all([BUCKET.put("a", "1"), BUCKET.list(), BUCKET.head("a"), pause(milliseconds)]);
  }

  /** Takes a millisecond or so. */
  #work(): void {
    const count = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)";
    this.#sql.exec(`${count} SELECT max(i) FROM n`).toArray();
  }
}

export default {
  async fetch(request: Request, env: Env): Promise<Response> {
    const call = await request.json<{ object: string; method: string; values: unknown[] }>();
    const stub = env.PEER.getByName(call.object);
    const method = Reflect.get(stub, call.method) as (...values: unknown[]) => Promise<unknown>;
    try {
      return Response.json((await method(...call.values)) ?? null);
    } catch (error) {
      return Response.json({ ...(error as object), error: String(error) });
    }
  },
};
