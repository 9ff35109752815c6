/** A web page with the production client. It writes without `await`, shows live views, and records both. */
import { clientTimeoutMilliseconds } from "../../../../shared/base/link-limits.ts";
import { RpcError, connect, functionsOf } from "../../../../shared/sdk/client/index.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import { CARD_IDS, COLUMNS, SLUGS, type Card, type Release } from "./page-app.ts";
import { PageLine } from "./page-line.ts";
import type { PageCall, PageRecord, Render } from "./page-model.ts";
import { BOARD_VIEWS, type MountedView, type ViewKind } from "./page-views.ts";
import { SECRET } from "../platform/platform.ts";
import type { Run } from "../run.ts";

const NOTES = ["title", "body", "footer"];
const VIEWS = 3;
const BURST_MAX = 4;
const RETRIES_MAX = 3;
/** The manual's limit: a view that lags for this long no longer holds up the others, or a write. */
const HOLD_MILLISECONDS = 5000;

export interface PageOptions {
  readonly name: string;
  readonly store: string | undefined;
  readonly release: Release;
  /** False for a server's client, which has no views, and whose socket orders only single writes. */
  readonly ordered: boolean;
}

export class Page implements PageRecord {
  readonly name: string;
  readonly line: PageLine;
  readonly calls: PageCall[] = [];
  readonly renders: Render[] = [];
  /** The release whose collection it uses. A page that stays open keeps an old one. */
  release: Release;
  readonly #run: Run;
  readonly #store: Store<string>;
  readonly #ordered: boolean;
  /** Its writes may have a short timeout, so that more of them are given up while they are on their way. */
  readonly #writer: Store<string>;
  readonly #views = new Map<ViewKind, { readonly view: MountedView; isLoaded: boolean }>();
  readonly #pending = new Set<Promise<void>>();
  #renderedAt: number;
  /** Whether it has not rendered for `HOLD_MILLISECONDS`, at some time since it last caught up. */
  #mayBeApart = false;

  constructor(run: Run, { name, store, release, ordered }: PageOptions) {
    const { prng } = run;
    this.name = name;
    this.release = release;
    this.#run = run;
    this.#ordered = ordered;
    this.#renderedAt = run.world.now;
    this.line = new PageLine(run, run.platform.newIsolate(name), {
      latencyMilliseconds: prng.pick([5, 40, 150]),
      bytesPerMillisecond: prng.pick([16, 125, 1250]),
      showsBytes: !ordered,
    });
    this.#store = connect({
      edge: "http://localhost",
      store,
      token: SECRET,
      ordered,
      transport: ordered && prng.chance(0.15) ? "post" : undefined,
      platform: this.line.platform,
      share: true,
    });
    this.#writer = this.#store.withDefaults({ timeoutMilliseconds: prng.pick([2500, undefined]) });
    if (ordered) while (this.#views.size < VIEWS) this.#mountAnother();
  }

  /** What its views show now. A view that loads or shows an error has no text. */
  get shown(): Map<ViewKind, string | undefined> {
    const views = [...this.#views];
    return new Map(
      views.map(([kind, each]) => [kind, each.isLoaded ? each.view.text() : undefined]),
    );
  }

  /** Makes bursts of writes, and replaces a view now and then. Resolves when all writes have settled. */
  async keepBusy(isActive: () => boolean, pauseMillisecondsMax: number): Promise<void> {
    const { prng } = this.#run;
    while (isActive()) {
      for (let left = prng.between(1, BURST_MAX); left > 0; left -= 1) {
        void this.#write();
        if (prng.chance(0.4)) await this.#run.pause(100);
      }
      if (this.#ordered && prng.chance(0.3)) this.#replaceView();
      await this.#run.pause(pauseMillisecondsMax);
    }
    await Promise.all(this.#pending);
  }

  /** Writes a note, and rejects unless that is acknowledged. */
  async writeNote(): Promise<void> {
    const call = await this.#call("put", (stamp) => this.#store.put("notes/title", stamp));
    if (call.outcome !== "acknowledged") throw new Error(`${call.stamp}: ${call.error}`);
  }

  /** Writes all notes at once. If that fails, its user changes one of them again. */
  saveForm(): void {
    const put = (note: string): Promise<PageCall> =>
      this.#call("put", (stamp) => this.#writer.put(`notes/${note}`, stamp));
    const saved = Promise.all(NOTES.map(put)).then(async (calls) => {
      let last = calls.at(-1);
      for (let left = RETRIES_MAX; left > 0 && last?.outcome !== "acknowledged"; left -= 1) {
        last = await put("title");
      }
    });
    void this.#track(saved);
  }

  async fill(): Promise<void> {
    await this.#call("fill", (stamp) => this.#api.fill(stamp));
  }

  /**
   * Rejects while a view lags, which its text may not show. Otherwise the views must stay together again.
   * A write resolves when all views have reached it, or when the page gives up, at most once in a hold.
   */
  async catchUp(): Promise<void> {
    const { world } = this.#run;
    const began = world.now;
    for (let writes = 0; writes < 2; writes += 1) await this.writeNote();
    if (world.now - began >= HOLD_MILLISECONDS) throw new Error(`a view of ${this.name} lags`);
    this.#mayBeApart = false;
    this.#renderedAt = world.now;
  }

  mount(kind: ViewKind): void {
    const mounted = { view: kind.mount(this.#store, this.release), isLoaded: false };
    const changed = (): void => {
      mounted.isLoaded = true;
      this.#record(undefined);
      this.#run.count("renders");
      // An error is shown at once, whatever the other views do.
      if (mounted.view.text() !== undefined) this.#renderedAt = this.#run.world.now;
    };
    this.#views.set(kind, mounted);
    mounted.view.subscribe(changed, (error) =>
      this.#run.world.fail(`${kind.name} of ${this.name} has ended: ${String(error)}`),
    );
  }

  close(): void {
    this.#store.close();
  }

  get #api() {
    return functionsOf<Release["functions"]>(this.#writer);
  }

  #mountAnother(): void {
    this.mount(this.#run.prng.pick(BOARD_VIEWS.filter((kind) => !this.#views.has(kind))));
  }

  #replaceView(): void {
    const kind = this.#run.prng.pick([...this.#views.keys()]);
    this.#views.get(kind)?.view.close();
    this.#views.delete(kind);
    this.#mountAnother();
  }

  #write(): Promise<PageCall> {
    const { prng } = this.#run;
    const store = this.#writer;
    const code = prng.pick(CARD_IDS);
    const fields = { column: prng.pick(COLUMNS), slug: prng.pick(SLUGS), code };
    const card = (stamp: string): Card => ({ ...fields, stamp });
    const key = `notes/${prng.pick(NOTES)}`;
    const padding = " ".repeat(prng.pick([0, 0, 0, 3000]));
    const writes = {
      put: (stamp: string) => store.put(key, stamp + padding),
      update: (stamp: string) => store.update(key, () => stamp),
      save: (stamp: string) => this.#api.save(card(stamp)),
      remove: (stamp: string) => this.#api.remove(code, stamp),
      putCard: (stamp: string) => this.release.cards.in(store).put(code, card(stamp)),
    };
    const rarer = prng.pick(["update", "remove", "putCard", "putCard"] as const);
    const kind = this.#ordered ? prng.pick(["put", "put", "save", "save", rarer] as const) : "put";
    return this.#call(kind, writes[kind]);
  }

  async #call(kind: string, send: (stamp: string) => Promise<unknown>): Promise<PageCall> {
    const run = this.#run;
    const { world } = run;
    const stamp = `${this.name}.${this.calls.length}`;
    const call: PageCall = { stamp, kind, madeAt: world.now, outcome: "unknown" };
    const acknowledged = (): void => {
      call.outcome = "acknowledged";
      run.count("acknowledged");
      // At the client's timeout a write resolves, whatever the views show.
      if (world.now - call.madeAt < clientTimeoutMilliseconds) this.#record(stamp);
    };
    const failed = (error: unknown): void => {
      if (!(error instanceof RpcError)) throw error;
      call.error = error.message;
      if (error.outcome === "none") call.outcome = "failed";
      run.count(error.outcome === "none" ? "failedCalls" : "unknownCalls");
    };
    this.calls.push(call);
    world.note(`${stamp} ${kind}`);
    await this.#track(send(stamp).then(acknowledged, failed));
    world.note(`${stamp} ${kind}: ${call.outcome} ${call.error ?? ""}`);
    return call;
  }

  async #track(work: Promise<void>): Promise<void> {
    this.#pending.add(work);
    await work;
    this.#pending.delete(work);
  }

  #record(resolved: string | undefined): void {
    const { world } = this.#run;
    const { shown } = this;
    this.#mayBeApart ||= world.now - this.#renderedAt >= HOLD_MILLISECONDS;
    this.renders.push({ at: world.now, shown, resolved, mayBeApart: this.#mayBeApart });
    const texts = [...shown].map(([{ name }, text]) => `${name}: ${text}`);
    if (resolved === undefined) world.note(`${this.name} shows ${texts.join("; ")}`);
  }
}
