/**
 * Tests the console in Chromium, against an edge in workerd and against members. It covers the main
 * flows by mouse and keyboard, and that stored text is never rendered as HTML.
 *
 * @module-tag long
 * @module-tag extended
 */
import { readFileSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { SignJWT } from "jose";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startEdge, type RunningEdge } from "../../node-runner/cli/dev/edge.ts";
import { JobQueue, Mutex, Quotas, bytes, connect, putMany } from "../../shared/sdk/client/index.ts";
import type { Store } from "../../shared/sdk/client/index.ts";
import { FAST, startWorkerd } from "../edge/edge.ts";
import type { Edge } from "../edge/edge.ts";
import { Browser } from "../support/processes/browser.ts";
import type { Page } from "../support/processes/browser.ts";
import { CertificateAuthority } from "../support/processes/certificates.ts";
import { startCertificateProxy } from "../support/processes/certificate-proxy.ts";
import { startQuorate } from "../support/processes/cluster.ts";
import type { Cluster } from "../support/processes/cluster.ts";
import { freePorts } from "../support/processes/ports.ts";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";
import { describeWithTools } from "../support/processes/tools.ts";
import { buildConsole } from "./build-console.ts";
import { CONTROL, IS_DRAWN, press, use } from "./hands.ts";

/** Rows of the members' table: name, role, lag. */
const MEMBERS = `
  location.hash = "#/cluster";
  await see("caption", "Members");
  return [...document.querySelectorAll("tbody tr")].map((row) =>
    [...row.children].slice(0, 3).map((cell) => cell.textContent));
`;

/** Waits until these series of the overview's charts have values, and returns the health's text. */
const overview = (...labels: readonly string[]): string => `
  location.hash = "#/overview";
  for (const label of ${JSON.stringify(labels)}) {
    await until(() => /^\\d/.test(find(".legend div", label)?.lastChild.textContent));
  }
  return (await see(".health")).innerText;
`;

/** Adds jobs that have failed for good. */
async function addDeadLetters(
  queue: JobQueue<string>,
  error: string,
  ids: readonly string[],
): Promise<void> {
  for (const id of ids) await queue.add(`value of ${id}`, { id });
  const fail = () => Promise.reject(new Error(error));
  await queue.work(fail, { attempts: 1, untilEmpty: true, onError: () => undefined }).done;
}

const JWT_KEY = Buffer.from("a key that signs the tenants' tokens");
const JWT_KEYS = JSON.stringify({ kty: "oct", k: JWT_KEY.toString("base64url") });

/** Returns the steps that sign in with a token of these permissions. */
async function signIn(quorate: object): Promise<string> {
  const claims = new SignJWT({ sub: "acme", quorate });
  const token = await claims
    .setProtectedHeader({ alg: "HS256" })
    .setExpirationTime("1h")
    .sign(JWT_KEY);
  return `await type("[name=token]", "${token}"); await click("button", "Sign in");`;
}

/** Saves the file of the open export dialog, as a user does, and returns its name and lines. */
async function saveExport(page: Page): Promise<[name: string, lines: unknown[]]> {
  const downloadPath = makeTempDir("downloads");
  try {
    await page.send("Page.setDownloadBehavior", { behavior: "allow", downloadPath });
    await use(page, `await click("dialog a", "Save");`);
    const saved = () => readdirSync(downloadPath).find((name) => name.endsWith(".jsonl"));
    await expect.poll(saved).toBeDefined();
    await use(page, `await click("dialog button", "Close"); await until(() => !find("dialog"));`);
    const text = readFileSync(join(downloadPath, saved() ?? ""), "utf8");
    return [
      saved() ?? "",
      text
        .trimEnd()
        .split("\n")
        .map((line): unknown => JSON.parse(line)),
    ];
  } finally {
    removeTempDir(downloadPath);
  }
}

describeWithTools(["chromium"], "the console in Chromium", () => {
  const bucket = makeTempDir("console");
  let cluster: Cluster;
  let store: Store<string>;
  let browser: Browser;
  let peers: readonly string[];

  beforeAll(async () => {
    buildConsole();
    cluster = await startQuorate({ flags: [`--backup-url=${pathToFileURL(bucket).href}`] });
    peers = cluster.addresses.map((address) => `http://${address}`);
    store = connect({ endpoints: peers });
    browser = await Browser.start();
  }, 240_000);
  afterAll(async () => {
    store?.close();
    await browser?.stop();
    await cluster?.stop();
    removeTempDir(bucket);
  });

  const open = (hash = "#/keys", url = peers[0]): Promise<Page> =>
    browser.open(`${url}/console${hash}`, IS_DRAWN);

  describe("at an edge with a secret", () => {
    let edge: Edge;
    beforeAll(async () => {
      edge = await startWorkerd([...peers], {
        QUORATE_SECRET: "open sesame",
        QUORATE_JWT_KEYS: JWT_KEYS,
      });
    }, 240_000);
    afterAll(async () => edge?.stop());

    test("it asks for the secret, reports a wrong one, and then shows the keys", async () => {
      await store.put("edge/key", "through the edge");
      const page = await open("#/keys", edge.url);
      await use(page, `await type("[name=token]", "wrong"); await click("button", "Sign in");`);
      expect(await use(page, `return (await see("[role=alert]")).textContent;`)).toContain(
        "Can't sign in",
      );
      const value = use(
        page,
        `await type("[name=token]", "open sesame");
         await click("button", "Sign in");
         await click("[role=treeitem]", "edge/");
         await click("[role=treeitem]", "through the edge");
         return (await see("textarea")).value;`,
      );
      expect(await value).toBe("through the edge");
      expect(await use(page, MEMBERS)).toEqual([["m1", "leader", "0"]]);
      expect(await use(page, overview("Reads", "Round trip", "In use"))).toMatch(/^Healthy/);
      await page.close();
    });

    test("a token for one prefix sees the health, and its keys with their TTLs", async () => {
      await using lease = await store.lease(600);
      await store.put("own/session", "mine to read", { lease });
      const page = await open("", edge.url);
      const row = use<string>(
        page,
        `${await signIn({ read: ["own/"], write: [] })}
         await see(".health", "Only an administrator");
         location.hash = "#/keys";
         await see("[role=alert]", "no permission");
         await type("[type=search]", "own/");
         return (await see(".row", "mine to read")).innerText;`,
      );
      expect(await row).toMatch(/^session\s+mine to read\s+\d+m.*\s+12 B$/);
      await page.close();
    });

    test("such a token sees its dead letters and exports its keys, and can't delete them", async () => {
      await store.put("theirs/docs/a", "1", { ttl: 600 });
      await addDeadLetters(new JobQueue(store, "theirs/mails"), "bounced", ["a"]);
      const page = await open("", edge.url);
      await use(
        page,
        `${await signIn({ read: ["theirs/"] })}
         await see(".health", "The queue theirs/mails has 1 dead letter");
         location.hash = "#/stores";
         await see(".empty", "Only a serverless deployment");
         location.hash = "#/keys";
         await type("[type=search]", "theirs/");
         await click("[aria-label='Export or delete theirs/docs/']");
         await click("dialog button", "Export");`,
      );
      const lease = expect.any(String);
      expect(await saveExport(page)).toEqual([
        "quorate-theirs-docs.jsonl",
        [
          { lease, ttl: expect.any(Number) },
          { key: "theirs/docs/a", value: "1", lease },
        ],
      ]);
      await use(
        page,
        `await click("[aria-label='Export or delete theirs/docs/']");
         await click("dialog button", "Delete");
         await click("dialog button", "Delete 1 key");
         await see("dialog [role=alert]", "no permission to delete");`,
      );
      expect((await store.delete({ prefix: "theirs/" })).deleted).toBeGreaterThan(2);
      await page.close();
    });
  });

  describe("on a serverless store with functions and tenants", () => {
    const dataDir = makeTempDir("console");
    let running: RunningEdge;
    let url: string;
    const client = (name: string): Store<string> =>
      connect({ edge: url, store: name, token: "open sesame", timeoutMilliseconds: 60_000 });
    beforeAll(async () => {
      const [port = 0] = await freePorts(1);
      const entry = join(import.meta.dirname, "..", "worker", "apps", "functions-app.ts");
      const variables = {
        ...FAST,
        QUORATE_SECRET: "open sesame",
        QUORATE_JWT_KEYS: JWT_KEYS,
        QUORATE_STORES_PER_TENANT: "2",
      };
      running = await startEdge({ port, peers: "durable", dataDir, entry, variables });
      url = `http://127.0.0.1:${port}`;
    }, 240_000);
    afterAll(async () => {
      await running?.stop();
      removeTempDir(dataDir);
    });

    test("a tenant's administrator sees, creates, forks and deletes only its own stores", async () => {
      await using other = client("other");
      await other.put("a", "1");
      const page = await open("#/stores", url);
      const submit = (name: string, button: string): string =>
        `await type("dialog [name=name]", "${name}"); await click("dialog button", "${button}");`;
      await use(
        page,
        `${await signIn({ stores: ["acme.*"], admin: true })}
         await see(".empty", "No named stores");
         await click("button", "New store");
         ${submit("<b>", "Create")} await see("dialog [role=alert]", '"<b>" is not a store name');
         ${submit("other", "Create")} await see("dialog [role=alert]", "Can't create the store");
         ${submit("acme.live", "Create")} await see("tbody tr", "acme.live");`,
      );
      await using live = client("acme.live");
      const { revision } = await live.put("color", "blue");
      await live.put("color", "green");
      const rows = await use<string[]>(
        page,
        `await click("td button", "Fork");
         await type("[name=revision]", "999");
         ${submit("acme.old", "Fork")} await see("[role=alert]", "revision");
         await type("[name=revision]", "${revision}");
         ${submit("acme.old", "Fork")} await see("[role=status]", "acme.old is ready");
         await see("caption", "2 named stores");
         await click("button", "New store");
         ${submit("acme.live", "Create")} await see("dialog [role=alert]", "exists already");
         ${submit("acme.third", "Create")} await see("dialog [role=alert]", "QUORATE_STORES_PER_TENANT");
         await click("dialog button", "Cancel");
         return [...document.querySelectorAll("tbody tr")].map((row) => row.innerText);`,
      );
      expect(rows).toEqual([
        expect.stringMatching(/^acme.live\s+[\d.]+ KiB\s+(just now|\dm ago)\s/),
        expect.stringMatching(`^acme.old\\s+fork of acme.live at revision ${revision}\\s`),
      ]);
      const left = use<string>(
        page,
        `await click("tbody a", "acme.old");
         await see(".row", "blue");
         location.hash = "#/stores";
         (await see("tbody tr", "acme.old")).querySelector(".danger").click();
         await type("dialog input", "acme.live");
         await until(() => !find("dialog button", "Delete the store"));
         await type("dialog input", "acme.old");
         await click("dialog button", "Delete the store");
         await see("caption", "1 named store");
         return location.pathname;`,
      );
      expect(await left).toBe("/console");
      await using old = client("acme.old");
      await expect(old.get("color")).rejects.toThrow("was deleted");
      expect((await live.get("color"))?.value).toBe("green");
      await page.close();
    });

    test("the health reports a queue without a handler, but none that the alarm runs", async () => {
      await using shop = client("shop");
      await new JobQueue(shop, "forgotten").add("1", { at: new Date(Date.now() - 3_600_000) });
      // The store plans the schedule's next tick, which then waits without a worker.
      await expect.poll(() => shop.count({ prefix: "yearly/later/" })).toBe(1);
      const page = await open("", `${url}/stores/shop`);
      const [health, queues] = await use<string[]>(
        page,
        `${await signIn({ stores: ["shop"], admin: true })}
         const { innerText } = await see(".health", "no worker");
         return [innerText, (await see("[aria-label='Job queues']")).innerText];`,
      );
      expect(health).toMatch(/^Needs attention\s+The queue forgotten has no worker, .* 1h.*Show$/);
      expect(queues).toMatch(/forgotten\s+no worker\s.*yearly\s+0 ready$/s);
      expect(await use(page, MEMBERS)).toEqual([["shop/0", "leader", "0"]]);
      await page.close();
    });
  });

  describe("on a serverless store of three voters, mounted under a path", () => {
    const dataDir = makeTempDir("console");
    let running: RunningEdge;
    let url: string;
    beforeAll(async () => {
      const [port = 0] = await freePorts(1);
      const entry = join(import.meta.dirname, "..", "worker", "faults", "mounted-store.ts");
      const variables = { ...FAST, QUORATE_VOTERS: "3" };
      running = await startEdge({ port, peers: "durable", dataDir, entry, variables });
      url = `http://127.0.0.1:${port}/store`;
    }, 240_000);
    afterAll(async () => {
      await running?.stop();
      removeTempDir(dataDir);
    });

    test("a named store is chosen, created by a write, and left by the browser's history", async () => {
      await using acme = connect({ edge: url, store: "acme", timeoutMilliseconds: 60_000 });
      await acme.put("owner", "acme's value");
      const page = await open("#/keys", url);
      const shows = (value: string): string =>
        `await see(".row", ${JSON.stringify(value)}); return location.pathname;`;
      await use(page, `await click(".store"); await click("dialog button", "acme");`);
      expect(await use(page, shows("acme's value"))).toBe("/store/stores/acme/console");
      await use(
        page,
        `await click(".store", "acme");
         await type("dialog input", "no/name");
         await see("dialog [role=alert]", "is not a store name");
         await type("dialog input", "fresh");
         await click("dialog button", "fresh");
         await see(".notice", "doesn't exist yet");
         location.hash = "#/keys/first";
         await type("textarea", "1");
         await click("button", "Create");
         await until(() => !find(".notice", "doesn't exist yet"));
         await type("textarea", "unsaved");
         await see("button", "Undo my changes");
         history.go(-2);
         await see("dialog", "not saved");`,
      );
      expect(await (await fetch(`${url}/stores/fresh/kv/first`)).text()).toBe("1");
      expect(await page.run("location.pathname")).toBe("/store/stores/fresh/console");
      await use(page, `await click("dialog button", "Switch stores");`);
      expect(await use(page, shows("acme's value"))).toBe("/store/stores/acme/console");
      await page.close();
    });

    test("every view works, and a lost voter is shown with its remedy", async () => {
      const client = connect({ edge: url, timeoutMilliseconds: 60_000 });
      await client.put("config/color", "blue");
      const lock = await new Mutex(client, "jobs/nightly").lock();
      // The root of the mounted edge leads to its console.
      const page = await browser.open(`${url}#/keys/config/color`, IS_DRAWN);
      expect(await page.run("location.pathname")).toBe("/store/console");
      await use(page, `await type("textarea", "green"); await click("button", "Save");`);
      await expect.poll(async () => (await client.get("config/color"))?.value).toBe("green");
      await use(page, `location.hash = "#/locks"; await see(".line", "holds");`);
      await lock.release();
      await use(page, `location.hash = "#/changes"; await see("p", "No change yet");`);
      const hasChange = async (): Promise<boolean> => {
        // The watch may start a moment after the view is rendered.
        await client.put("config/live", "1");
        return use(page, `return find(".changes li", "config/live") !== undefined;`);
      };
      await expect.poll(hasChange).toBe(true);
      await client.put("config/json", "[1]");
      await use(page, `location.hash = "#/keys/config/json"; await see(".json-editor");`);
      client.close();
      expect(await use(page, overview("Writes", "Reads"))).toContain("All 3 members are up");
      const billed = `return (await see(".figures div", "Billed rows written")).textContent;`;
      expect(await use(page, billed)).toMatch(/written[1-9].* in \d/);
      const roles = (await use<string[][]>(page, MEMBERS)).map(([, role]) => role ?? "");
      expect(roles.toSorted()).toEqual(["follower", "follower", "leader"]);
      await fetch(`${url}/fault/wipe/quorate/2`, { method: "POST" });
      const lost = await use<string>(
        page,
        `await see("[role=alert]", "voters replace quorate/2");
         return (await see("tbody tr", "lost")).innerText;`,
      );
      expect(lost).toMatch(/^quorate\/2\s+follower/);
      await page.close();
    });
  });

  test("keys are found by prefix among many, by keyboard too", async () => {
    const many = Array.from({ length: 3000 }, (_, number) => [`many/${number}/x`, "1"] as const);
    await putMany(store, many);
    const page = await open();
    const rows = await use<number>(
      page,
      `await type("[type=search]", "many/29");
       await see("[role=treeitem]", "290/");
       return document.querySelectorAll("[role=treeitem]").length;`,
    );
    // Only the visible rows are rendered, not all 111.
    expect(rows).toBeLessThan(80);
    const reached = use(
      page,
      `const press = (code) => document.activeElement.dispatchEvent(
         new KeyboardEvent("keydown", { code, key: code, bubbles: true }));
       const release = () => document.dispatchEvent(new KeyboardEvent("keyup", { code: "" }));
       (await see("[role=treeitem]", "29/")).focus();
       press("ArrowRight");
       await see("[role=treeitem]", "x");
       window.dispatchEvent(new Event("focus"));
       press("ArrowDown");
       await until(() => document.activeElement.title === "many/29/x");
       document.activeElement.click();
       return (await see("h2.key")).textContent;`,
    );
    expect(await reached).toBe("many/29/x");
    await page.close();
  });

  test("text of the store stays text, in keys, values, changes, jobs and quotas", async () => {
    const evil = `<img src=x onerror="document.title='broken in'">`;
    await store.put(`html/${evil}`, evil);
    await addDeadLetters(new JobQueue(store, `queue ${evil}`), evil, [evil]);
    await new Quotas(store).set(evil, {});
    const page = await open(`#/keys/html/${encodeURIComponent(evil)}`);
    const seen = use(
      page,
      `const { value } = await see("textarea");
       await see(".diff ins", "onerror");
       location.hash = "#/changes";
       await type("select", "oldest");
       await see(".changes a", "onerror");
       location.hash = "#/keys";
       await click(".row", "html/");
       await see(".row .preview", "onerror");
       location.hash = "#/overview";
       await see(".health", "onerror");
       location.hash = "#/queues";
       await click("tbody a", "onerror");
       await see(".jobs a", "onerror");
       await see(".jobs .bad", "onerror");
       location.hash = "#/quotas";
       await see(".quotas .key", "onerror");
       return [value, document.querySelector("img"), document.title];`,
    );
    expect(await seen).toEqual([evil, null, "Quorate"]);
    await page.close();
    await store.delete({ prefix: "queue <" });
  });

  test("the root leads to the overview, with charts that follow the load and the backup's lag", async () => {
    const page = await browser.open(`${peers[0]}/`, IS_DRAWN);
    expect(await page.run("location.pathname")).toBe("/console");
    const showsLoad = async (): Promise<boolean> => {
      await Promise.all([store.put("load/key", "1"), store.get("load/key")]);
      return page.run(`[...document.querySelectorAll(".legend dd")].filter(
        (each) => parseFloat(each.textContent) > 0).length === 7`);
    };
    await expect.poll(showsLoad, { timeout: 30_000 }).toBe(true);
    expect(await use(page, overview())).toMatch(/^Healthy/);
    const lag = `return (await see(".figures > div", "Backup lag")).innerText;`;
    expect(await use(page, lag)).toMatch(/^Backup lag\s+\d+s$/);
    await page.close();
  });

  test("the key list shows counts, previews, TTLs and sizes, and follows changes", async () => {
    await store.put("listed/brief", "soon gone", { ttl: 7300 });
    await store.put("listed/inner/a", "1");
    await store.put("listed/inner/b", "2");
    const page = await open();
    const rows = use<string[]>(
      page,
      `await type("[type=search]", "listed/");
       await see("header", "3 keys");
       return [(await see(".row", "soon gone")).innerText, (await see(".row", "2 keys")).innerText];`,
    );
    expect(await rows).toEqual([
      expect.stringMatching(/^brief\s+soon gone\s+2h 1m\s+9 B$/),
      expect.stringMatching(/^inner\/\s+2 keys\s+30 B$/),
    ]);
    await store.put("listed/brief", "changed");
    await store.put("listed/new", "appeared");
    await use(page, `await see(".row", "changed"); await see(".row", "appeared");`);
    await page.close();
  });

  test("a folder comes before 5000 keys, and a pattern finds and exports keys among them", async () => {
    const flat = Array.from({ length: 5000 }, (_, number) => [`flat/k${number}`, "1"] as const);
    await putMany(store, [...flat, ["flat/zone/k4999", "inner"]]);
    const page = await open();
    const first = `await type("[type=search]", "flat/"); await see(".row", "k0");
      await see(".row", "20 B"); return find(".row").innerText;`;
    expect(await use(page, first)).toMatch(/^zone\/\s+1 key\s+20 B$/);
    const matches = use<string[]>(
      page,
      `await type("[type=search]", "flat/*k?999");
       await see(".scanned", "Found 5 in 5,001 keys");
       await click("button", "Export");
       return [...document.querySelectorAll(".row")].map((row) => row.title);`,
    );
    const names = ["k1999", "k2999", "k3999", "k4999", "zone/k4999"].map((name) => `flat/${name}`);
    expect(await matches).toEqual(names);
    expect((await saveExport(page))[1]).toMatchObject(names.map((key) => ({ key })));
    await page.close();
    await store.delete({ prefix: "flat/" });
  });

  test("a folder of markup and bytes is measured, and deleted after a count and a confirmation", async () => {
    const inFolder = (rest: string) => Buffer.from(`doomed/<img src=x>\xff${rest}`, "latin1");
    const keys = Array.from({ length: 600 }, (_, n) => [inFolder(`/${100 + n}`), "1"] as const);
    await putMany(store, [...keys, [inFolder("/z"), "x".repeat(100_000)], [inFolder("0"), "kept"]]);
    const page = await open();
    await use(
      page,
      `await type("[type=search]", "doomed/<");
       await see(".row", "kept");
       await see(".row", "> 11.7 KiB");
       await click(".row-menu");
       await click("dialog button", "Measure");
       await until(() => find("dialog dd", "KiB")?.innerText === "112 KiB");
       await click("dialog button", "Delete");
       await see("dialog", "It has 601 keys");
       await click("dialog button", "Cancel");
       await until(() => !find("dialog"));`,
    );
    expect(await store.count({ prefix: "doomed/" })).toBe(602);
    const notice = use(
      page,
      `await click(".row-menu");
       await click("dialog button", "Delete");
       await click("dialog button", "Delete 601 keys");
       await until(() => !find(".row.folder") && find(".row", "kept"));
       return [find(".notice").textContent, document.querySelector("img")];`,
    );
    expect(await notice).toEqual([String.raw`Deleted 601 keys of doomed/<img src=x>\xff/`, null]);
    expect(await store.count({ prefix: "doomed/" })).toBe(1);
    await page.close();
  });

  test("a key's TTL is set and removed, and its bytes stay", async () => {
    const [key, value] = [Uint8Array.of(0x74, 0xff), Uint8Array.of(0, 0xfe)];
    await store.as(bytes).put(key, value);
    const page = await open("#/keys/t%ff");
    await use(
      page,
      `await click("button", "Set TTL");
       await type("[name=ttl]", "soon");
       await click("dialog button", "Set the TTL");
       await see("dialog [role=alert]", "such as 90");
       await type("[name=ttl]", "1d 12h");
       await click("dialog button", "Set the TTL");
       await see(".pane .facts", "1d 1");`,
    );
    expect(await store.secondsLeft(key)).toBeCloseTo(36 * 3600, -3);
    await use(
      page,
      `await until(() => !find("dialog"));
       await click("button", "Set TTL");
       await click("dialog button", "Remove the TTL");
       await see(".pane .facts", "none");`,
    );
    expect(await store.secondsLeft(key)).toBe(Infinity);
    expect([...((await store.get(key))?.bytes ?? [])]).toEqual([...value]);
    await page.close();
  });

  test("JSON is edited in an editor that loads on demand, and its history is a diff", async () => {
    await store.put("doc/text", "plain");
    await store.put("doc/json", '{"limit":100,"name":"a"}');
    const prelude = `globalThis.violations = [];
      addEventListener("securitypolicyviolation", (event) => violations.push(event.violatedDirective));`;
    const page = await browser.open(`${peers[0]}/console#/keys/doc/text`, IS_DRAWN, prelude);
    const requested = `performance.getEntriesByType("resource").map(({ name }) => name)`;
    expect(await use(page, `await see("textarea"); return ${requested}.join();`)).not.toContain(
      "editor",
    );
    const replaceLimit = async (text: string): Promise<void> => {
      await use(
        page,
        `location.hash = "#/keys/doc/json";
         const { shadowRoot } = await see(".json-editor");
         shadowRoot.querySelector(".cm-content").focus();
         getSelection().selectAllChildren(shadowRoot.querySelectorAll(".cm-line")[1]);`,
      );
      await page.send("Input.insertText", { text });
      await use(page, `await see("button", "Undo my changes");`);
    };
    await replaceLimit('  "limit": nope,');
    await use(
      page,
      `await until(() => find(".json-editor").shadowRoot.querySelector(".cm-lintPoint, .cm-lintRange"));
       await click("button", "Save");
       await see("[role=alert]", "Invalid JSON");
       await click("button", "Undo my changes");
       await until(() => find(".json-editor").shadowRoot.textContent.includes("100"));`,
    );
    await replaceLimit('  "limit": 400,');
    await press(page, "s", CONTROL);
    const newest = await use<string>(
      page,
      `await see("ins mark", "400"); return find(".changes li").innerText;`,
    );
    const saved = await store.get("doc/json");
    expect(JSON.parse(saved?.value ?? "")).toEqual({ limit: 400, name: "a" });
    expect(newest).toMatch(new RegExp(`^revision ${saved?.modRevision}\\b.*100,.*400,`, "s"));
    const elsewhere = `${requested}.filter((name) => !name.startsWith(location.origin))`;
    expect(await page.run(`[violations, ${elsewhere}]`)).toEqual([[], []]);
    await page.close();
  });

  test("without the editor's script, JSON is edited as text", async () => {
    await store.put("doc/fallback", "[1]");
    const page = await open();
    await page.send("Network.enable");
    await page.send("Network.setBlockedURLs", { urls: ["*editor"] });
    await use(
      page,
      `location.hash = "#/keys/doc/fallback";
       await see(".hint", "editor didn't load");
       await type("textarea", "[2]");
       await click("button", "Save");
       await see("ins", "2");`,
    );
    await page.close();
  });

  test("dead letters are found, and retried or deleted", async () => {
    const queue = new JobQueue(store, "app/emails");
    await addDeadLetters(queue, "mailbox full", ["a", "b", "c", "d"]);
    const page = await open("#/overview");
    const first = use<string>(
      page,
      `(await see(".health p", "The queue app/emails has 4 dead letters")).querySelector("a").click();
       await see(".health-link", "Needs attention");
       const text = (await see(".jobs li")).innerText;
       await click(".jobs button", "Retry");
       await see("[role=status]", "Job a is back");
       await until(() => !find(".jobs li", "value of a"));
       await click(".jobs button", "Delete");
       await click("dialog button", "Delete");
       await see("[role=status]", "Job b was deleted");
       return text;`,
    );
    expect(await first).toMatch(/^a\s.*1 attempt\s+mailbox full\s+value of a/s);
    expect(await queue.counts()).toMatchObject({ ready: 1, dead: 2 });
    await use(
      page,
      `await click("button", "Retry all");
       await click("dialog button", "Retry all");
       await see("[role=status]", "Retried 2 jobs");
       await click("button", "Ready");
       await see(".jobs li", "value of d");`,
    );
    expect(await queue.counts()).toMatchObject({ ready: 3, dead: 0 });
    await page.close();
  });

  test("a quota is set, shown with its usage, changed and removed", async () => {
    const quotas = new Quotas(store);
    await putMany(store, [
      ["tenant/a", "12"],
      ["tenant/b", "34"],
    ]);
    const page = await open("#/quotas");
    const row = use<string>(
      page,
      `await type("[type=search]", "ten");
       await see(".empty");
       await click("button", "New quota");
       await type("[name=prefix]", "tenant/");
       await type("[name=size]", "1,5");
       await click("dialog button", "Save");
       await see("dialog [role=alert]", "must be a number");
       await type("[name=size]", "1.5");
       await type("[name=keys]", "2");
       await click("dialog button", "Save");
       return (await see(".quotas li", "of 2")).innerText;`,
    );
    expect(await row).toMatch(/^tenant\/\s+full\s+Size\s+20 B of 1.5 MiB\s+Keys\s+2 of 2/);
    await expect(store.put("tenant/c", "")).rejects.toThrow(/quota/);
    await use(
      page,
      `await click(".quotas button", "Edit");
       await type("[name=keys]", "");
       await click("dialog button", "Save");
       await until(() => !find("dialog"));`,
    );
    const changed = await quotas.get("tenant/");
    expect([changed?.bytesMax, changed?.keysMax]).toEqual([1.5 * 2 ** 20, undefined]);
    await use(
      page,
      `await click(".quotas button", "Remove"); await click("dialog button", "Remove"); await see(".empty");`,
    );
    expect(await quotas.get("tenant/")).toBeUndefined();
    await page.close();
  });

  test("shortcuts work outside of fields, the theme is kept, and every view fits a phone", async () => {
    const page = await open("#/overview");
    await use(page, `await see(".health");`);
    for (const key of ["g", "k"]) await press(page, key);
    await use(page, `await see("[role=treeitem]");`);
    for (const key of ["/", "g", "o"]) await press(page, key);
    expect(await page.run("[document.activeElement.type, location.hash]")).toEqual([
      "search",
      "#/keys",
    ]);

    const darken = `await click("[aria-label='Theme: system']"); await click("[aria-label='Theme: light']");
      await see("[aria-label='Theme: dark']");`;
    await use(page, darken);
    await page.close();
    const phone = await open();
    expect(await phone.run("getComputedStyle(document.body).colorScheme")).toBe("dark");
    const size = { width: 360, height: 700, deviceScaleFactor: 1, mobile: true };
    await phone.send("Emulation.setDeviceMetricsOverride", size);
    const tooWide = use(
      phone,
      `const tooWide = [];
       for (const link of document.querySelectorAll(".views a")) {
         link.click();
         await until(() => link.ariaCurrent && !find(".loading"));
         const boxes = [document.documentElement, find(".views"), find("main")];
         if (boxes.some((box) => box.scrollWidth > 360)) tooWide.push(link.textContent);
       }
       return tooWide;`,
    );
    expect(await tooWide).toEqual([]);
    await phone.close();
  });

  test("a conflict shows both sides, and loses neither", async () => {
    await store.put("both/key", "first");
    const page = await open("#/keys/both/key");
    await use(
      page,
      `await until(() => find("textarea")?.value === "first"); await type("textarea", "mine");`,
    );
    await store.put("both/key", "theirs");
    const sides = await use(
      page,
      `const conflict = await see("[aria-label=Conflict]", "theirs");
       return [conflict.querySelector("pre").textContent, find("textarea").value];`,
    );
    expect(sides).toEqual(["theirs", "mine"]);
    await use(page, `await click("button", "Save mine"); await see(".changes", "mine");`);
    expect((await store.get("both/key"))?.value).toBe("mine");
    await page.close();
  });

  test("an address that changes before the first frame is followed", async () => {
    const prelude = `new MutationObserver((_, observer) => {
      if (!(${IS_DRAWN})) return;
      observer.disconnect();
      history.replaceState(null, "", "#/cluster");
      dispatchEvent(new HashChangeEvent("hashchange"));
    }).observe(document, { childList: true, subtree: true });`;
    const page = await browser.open(`${peers[0]}/console`, IS_DRAWN, prelude);
    await use(page, `await see("caption", "Members");`);
    await page.close();
  });

  test("a key is created, deleted after a confirmation, and restored from its history", async () => {
    const page = await open();
    await use(
      page,
      `await click("button", "New key");
       await type("dialog input", "life/of a key");
       await click("dialog button", "Open");
       await type("textarea", "alive");
       await click("button", "Create");
       await see(".changes", "created");`,
    );
    expect((await store.get("life/of a key"))?.value).toBe("alive");
    await use(
      page,
      `await click("button", "Delete");
       await click("dialog button", "Delete");
       await see(".changes", "deleted");`,
    );
    expect(await store.get("life/of a key")).toBeUndefined();
    await use(
      page,
      `await click("button", "Restore");
       await until(() => find("textarea")?.value === "alive" && find("button", "Delete"));`,
    );
    expect((await store.get("life/of a key"))?.value).toBe("alive");
    await page.close();
  });

  test("changes below a prefix appear as they happen", async () => {
    const page = await open("#/changes");
    await use(page, `await type("[type=search]", "live/");`);
    // The watch may begin a moment after the prefix was typed.
    const look = async (): Promise<boolean[]> => {
      await store.put("live/key", "now");
      await store.put("other/key", "now");
      await store.put("live/later", "now");
      const seen = `return ["live/key", "other/key", "live/later"].map((name) => !!find(".changes li", name));`;
      return use(page, seen);
    };
    await expect.poll(look).toEqual([true, false, true]);
    await page.close();
  });

  test("members, and who holds a lock and who waits for it", async () => {
    const other = connect({ endpoints: peers });
    const lock = await new Mutex(store, "jobs/nightly").lock();
    const waiting = new Mutex(other, "jobs/nightly").lock();
    const page = await open("#/locks");
    const line = use<string>(page, `return (await see(".line", "waits")).innerText;`);
    expect(await line).toMatch(/jobs\/nightly\s+holds.*since .* left\s+waits.*since .* left/s);
    expect(await use(page, MEMBERS)).toEqual([["m1", "leader", "0"]]);
    await page.close();
    await lock.release();
    await (await waiting).release();
    other.close();
  });

  test("the activity names the largest call, and on request what takes the space", async () => {
    await store.put("heavy/one", "x".repeat(1_400_000));
    const page = await open("#/activity");
    const script = `await see("table", "heavy/one"); await click("button", "Measure the space");
      return (await see("table", "Versions")).innerText;`;
    expect(await use(page, script)).toContain("heavy/one");
    await page.close();
    await store.delete("heavy/one");
  });

  test("a lock is shown even if its lease isn't on the first page of leases", async () => {
    const first = Array.from({ length: 50 }, (_, n) => store.lease({ ttl: 60, id: BigInt(n + 1) }));
    const leases = await Promise.all(first);
    // Leases are listed by expiry.
    const lock = await new Mutex(store, "behind/many", { ttl: 600 }).lock();
    const page = await open("#/locks");
    const hint = use<string>(page, `return (await see("main .empty", "election")).textContent;`);
    expect(await hint).toContain("Others may: show more.");
    const line = `await click("button", "Show more"); return (await see(".line", "holds")).innerText;`;
    expect(await use(page, line)).toContain("behind/many");
    await page.close();
    await lock.release();
    await Promise.all(leases.map((lease) => lease.revoke()));
  });

  test("a follower behind mutual TLS shows everybody's lag, and what it knows without a leader", async () => {
    const folder = makeTempDir("console");
    const authority = await CertificateAuthority.create(folder);
    const files = await authority.issue("member", ["127.0.0.1"]);
    const flags = ["", "peer-"].flatMap((port) => [
      `--${port}cert-file=${files.cert}`,
      `--${port}key-file=${files.key}`,
      `--${port}trusted-ca-file=${authority.caFile}`,
      `--${port}client-cert-auth`,
    ]);
    const three = await startQuorate({ members: 3, tls: ["client", "peer"], flags });
    const proxies = await Promise.all(
      three.addresses.map((address) => startCertificateProxy(address, files, authority.caFile)),
    );
    try {
      const states = await Promise.all(
        proxies.map(async ({ url }) => {
          const answer = await (await fetch(`${url}/debug/vars`)).json();
          return (answer as { "raft.status": { raftState: string } })["raft.status"].raftState;
        }),
      );
      const follower = states.indexOf("StateFollower");
      const page = await open("#/keys/kept/key", proxies[follower]?.url);
      await use(
        page,
        `await type("textarea", "known"); await click("button", "Create"); await see(".changes", "created");`,
      );
      let rows: string[][] = [];
      // Two members were enough for the write.
      await expect
        .poll(async () => (rows = await use<string[][]>(page, MEMBERS)).map(([, , lag]) => lag))
        .toEqual(["0", "0", "0"]);
      expect(rows.map(([name]) => name)).toEqual(["m1", "m2", "m3"]);
      expect(rows.filter(([, role]) => role === "leader")).toHaveLength(1);

      const leader = states.indexOf("StateLeader");
      await three.members[3 - leader - follower]?.kill();
      await use(page, `await see("[role=alert]", "is unreachable");`);
      await three.members[leader]?.kill();
      await use(page, `await see("[role=alert]", "no leader");`);
      // A reopened page has only what this member knows.
      await page.close();
      const later = await open("#/keys/kept/key", proxies[follower]?.url);
      await use(
        later,
        `await see("[role=alert]", "no leader");
         await until(() => find("textarea")?.value === "known");`,
      );
      expect(await use(later, MEMBERS)).toEqual(rows.map(([name]) => [name, "follower", "–"]));
      await later.close();
    } finally {
      for (const proxy of proxies) proxy.close();
      await three.stop();
      removeTempDir(folder);
    }
  });
});
