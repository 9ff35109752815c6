/**
 * Web pages use an app over slow lines that stall and break, at voters and at regional relays, while new
 * releases of the app are deployed. `page-model.ts` checks their writes, their renders and the indexes.
 *
 * 1. Under faults, the pages write and render. Some keep the first release.
 * 2. Everything heals. Each page must write again, and show the store's state.
 * 3. They go on while relays only lag for a moment, so that no render has an excuse.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { functionsOf } from "../../../../shared/sdk/client/index.ts";
import { decodePeerFrame } from "../../../../shared/wire/peer-codec.ts";
import { ownRegion } from "../../../../worker/upstream/voters/own-region.ts";
import { DELAY_MILLISECONDS_MAX, type Aim } from "../platform/faults.ts";
import { CARD_IDS, INDEX_KEYS, releaseOf, type Release } from "./page-app.ts";
import { browserEvents } from "./page-line.ts";
import { PageModel, readyIndexes } from "./page-model.ts";
import { CORNERS_VIEW, cardsIn } from "./page-views.ts";
import { Page } from "./page.ts";
import type { Call } from "../platform/platform.ts";
import { disturbSockets, regionalRelays, shrinkRooms } from "../protocols/regions.ts";
import { drawStore } from "../protocols/relays.ts";
import type { Run, Scenario } from "../run.ts";
import { VoterHistory } from "../voter-history.ts";
import { worker } from "../platform/worker-module.ts";

const CALM_MILLISECONDS = 1500;
/** The shelves that are filled under faults. The first release creates one more at the end. */
const SHELVES = 2;
/** A lag of a relay in phase 3. Several in a row stay well below the time for which views wait for each other. */
const LAG_MILLISECONDS_MAX = 600;

export const PAGES: Scenario = { faultMilliseconds: 10_000, play };

async function disturbLine(run: Run, page: Page, wake: () => void): Promise<void> {
  const { name, line } = page;
  const { faults, prng, world } = run;
  const rate = prng.pick([0, 0.1, 0.25]);
  while (faults.isActive) {
    await run.pause(2000);
    const kind = prng.pick(["stall", "stall", "tunnel", "reset", "silent death"] as const);
    if (!faults.strike(`${kind} on the line of ${name}`, rate)) continue;
    const milliseconds = prng.below(
      prng.pick([1000, DELAY_MILLISECONDS_MAX, DELAY_MILLISECONDS_MAX]),
    );
    // TCP backs off, so an old connection resumes later than a new one succeeds.
    if (kind === "tunnel") line.downUntil = Math.max(line.downUntil, world.now + milliseconds / 2);
    for (const connection of line.connections) {
      if (kind === "reset") connection.reset();
      else if (kind === "silent death") connection.die(milliseconds);
      else connection.stalledUntil = Math.max(connection.stalledUntil, world.now + milliseconds);
    }
    if (prng.chance(0.3)) wake();
    if (prng.chance(0.7)) page.saveForm();
  }
}

/** A follower sends a lost proposal again, so that later ones may pass it. */
function aimAtProposals({ label, args }: Call): Aim | undefined {
  if (label !== "deliver") return undefined;
  const frame = decodePeerFrame(args[1] as Uint8Array, { from: "1", to: "2" });
  const proposes =
    frame.kind === "messages" && frame.messages.some(({ type }) => type === "propose");
  return proposes ? { kind: "lost request", probability: 0.15, milliseconds: 5 } : undefined;
}

/** Holds back what relays get from their voters, so that a function's run is ahead of its watches. */
async function lagRelays(run: Run, isActive: () => boolean): Promise<void> {
  while (isActive()) {
    const milliseconds = run.prng.below(LAG_MILLISECONDS_MAX);
    for (const { instance } of regionalRelays(run)) {
      const feed = instance?.openSockets[0]?.other;
      if (feed !== undefined) feed.stalledUntil = run.world.now + milliseconds;
    }
    await sleep(milliseconds + 50);
  }
}

async function play(run: Run): Promise<void> {
  const { prng, faults, platform, world } = run;
  const { store, voters, variables } = drawStore(run);
  const firstRelease = releaseOf(1);
  let release = firstRelease;
  if (prng.chance(0.6)) shrinkRooms(run);
  // All isolates share the module that remembers the region, and so do later runs.
  ownRegion(variables.QUORATE_JURISDICTION || undefined).saw("weur");

  platform.objectClass = worker.withFunctions(release.functions);
  platform.deploy(variables);
  await run.eventually("the archive", () =>
    run.edge().withStore(store, (opened) => functionsOf<Release["functions"]>(opened).archive()),
  );
  if (voters.length > 1 && prng.chance(0.7)) await moveLeader();
  faults.aimAt = aimAtProposals;
  const fire = browserEvents(run);
  const history = new VoterHistory(run, voters);
  const pages = Array.from({ length: run.options.clients ?? 3 }, (_, number) => {
    const ordered = number < 2 || prng.chance(0.3);
    return new Page(run, { name: `page${number}`, store, release, ordered });
  });
  platform.onCall = ({ to }) => {
    if (to.name.startsWith("region:")) run.count("relayedSockets");
  };

  /** New isolates of the edge call the first voter, which is then a follower. */
  async function moveLeader(): Promise<void> {
    const first = platform.object(voters[0] as string);
    first.crash();
    first.downUntil = Infinity;
    await run.eventually("a write without the first voter", () =>
      run.edge().withStore(store, (opened) => opened.put("leader", "moved")),
    );
    first.downUntil = 0;
  }

  function deploy(number: 2 | 3): void {
    world.note(`release ${number}`);
    release = releaseOf(number);
    platform.objectClass = worker.withFunctions(release.functions);
    platform.deploy();
    for (const page of pages) if (prng.chance(0.5)) page.release = release;
  }

  /** The third release comes during the second one's build, and its first write precedes its own build. */
  async function deployReleases(): Promise<void> {
    await run.pause(run.faultMilliseconds / 2);
    deploy(2);
    if (prng.chance(0.4)) return;
    while (faults.isActive && !history.has("cards/build")) await sleep(20);
    if (!faults.isActive) return;
    deploy(3);
    run.count("deploysDuringBuilds");
    const code = prng.pick(CARD_IDS);
    const card = { column: "todo", slug: `new${code}`, code, stamp: "deploy" };
    await run
      .edge()
      .withStore(store, (opened) => functionsOf<Release["functions"]>(opened).save(card))
      .catch(() => undefined);
  }

  /** Adds a card to a shelf, which is a namespace that its first card creates. */
  async function shelve({ cards }: Release, shelf: number, code: string): Promise<void> {
    const card = { column: "todo", slug: code, code, stamp: "" };
    await run
      .edge()
      .withStore(store, (opened) => cards.in(opened.namespace(`shelf/${shelf}/`)).put(code, card));
  }

  async function fillShelves(): Promise<void> {
    for (let count = 0; faults.isActive; count += 1) {
      await run.pause(5000);
      const writer = prng.pick([firstRelease, release]);
      await shelve(writer, prng.below(SHELVES), `S${count}`).catch(() => undefined);
    }
  }

  async function checkShelves(): Promise<void> {
    for (let shelf = 0; shelf <= SHELVES; shelf += 1) {
      const { problems } = await platform
        .edge(0)
        .withStore(store, (opened) =>
          release.cards.in(opened.namespace(`shelf/${shelf}/`)).check(),
        );
      if (problems[0] !== undefined) throw new Error(`shelf ${shelf}: ${problems[0].message}`);
    }
  }

  async function currentModel(): Promise<PageModel> {
    const { revision } = await platform.edge(0).withStore(store, (opened) => opened.list("focus"));
    await history.reach(revision);
    return new PageModel(history.byRevision);
  }

  async function checkAgainstModel(): Promise<void> {
    const model = await run.eventually("a read", currentModel);
    for (const page of pages) model.checkCalls(page);
    for (const page of pages) model.checkRenders(page);
    model.checkIndexes();
  }

  async function catchUp(): Promise<void> {
    await Promise.all(pages.map((page) => run.eventually("a write", () => page.writeNote())));
    // A wrong render explains why a page doesn't catch up, so its violation comes first.
    await checkAgainstModel();
    await run.eventually("every view shows the store", async () => {
      const { state } = await currentModel();
      for (const { name, shown } of pages) {
        for (const [kind, text] of shown) {
          const expected = kind.expected(state);
          if (text !== expected)
            throw new Error(`${kind.name} of ${name}: ${text}, not ${expected}`);
        }
      }
    });
    await Promise.all(pages.map((page) => run.eventually("no view lags", () => page.catchUp())));
  }

  /** The model can't tell under which key an entry is stored, so the last release's queries must. */
  async function checkQueries(): Promise<void> {
    const { state } = await currentModel();
    const keys = Object.entries(INDEX_KEYS).slice(0, release.number + 1);
    const cards = cardsIn(state).filter(({ code }) => CARD_IDS.includes(code));
    for (const [index, keyOf] of keys) {
      if (!readyIndexes(state).includes(index)) throw new Error(`${index} is not ready`);
      for (const card of cards) {
        const { entries } = await platform.edge(0).withStore(store, (opened) =>
          release.cards
            .in(opened)
            .query(index as "byColumn", { equals: keyOf(card) })
            .list(),
        );
        const isFound = entries.some(({ key }) => key === card.code);
        if (!isFound) throw new Error(`${index} misses the card ${card.code}`);
      }
    }
  }

  await run.withFaults([
    deployReleases,
    fillShelves,
    () => disturbSockets(run, 0.3),
    ...pages.map((page) => () => disturbLine(run, page, () => fire("online"))),
    ...pages.map((page) => () => page.keepBusy(() => faults.isActive, 3000)),
  ]);
  await catchUp();

  const calmUntil = world.now + CALM_MILLISECONDS;
  const isCalm = (): boolean => world.now < calmUntil;
  await Promise.all([lagRelays(run, isCalm), ...pages.map((page) => page.keepBusy(isCalm, 1000))]);
  if (prng.chance(0.3)) {
    run.count("floods");
    pages[0]?.mount(CORNERS_VIEW);
    await catchUp();
    await pages[0]?.fill();
  }

  await catchUp();
  await checkAgainstModel();
  await run.eventually("the indexes are as declared", checkQueries);
  await run.eventually("a shelf of the first release", () =>
    // A write whose response was lost has created the shelf too.
    shelve(firstRelease, SHELVES, "Last").catch((error: unknown) => {
      if (Object(error).status !== "failedPrecondition") throw error;
    }),
  );
  await run.eventually("the shelves are as declared", checkShelves);
  for (const each of [...pages, history]) each.close();
}
