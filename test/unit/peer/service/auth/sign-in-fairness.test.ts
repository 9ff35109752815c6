/** Tests that wrong passwords and floods of sign-ins keep no other caller from signing in. */
import { expect, test } from "vitest";
import {
  SIMPLE_TOKENS_MAX,
  SimpleTokens,
} from "../../../../../shared/peer/service/auth/simple-tokens.ts";
import { OWN_CALL } from "../../../../../shared/peer/services.ts";
import { startDriven } from "../../driven-cluster.ts";
import { PASSWORD_REFUSAL_MILLISECONDS } from "../../../../../shared/peer/service/auth/password-gate.ts";

async function start() {
  const { cluster, clock, settled } = await startDriven({ members: 1 });
  const { auth } = cluster.member(0).peer.services;
  for (const name of ["root", "ann"]) {
    await settled(auth.addUser({ name, password: "right" }, OWN_CALL));
  }
  await settled(auth.change({ kind: "userGrant", user: "root", role: "root" }, OWN_CALL));
  await settled(auth.change({ kind: "enable" }, OWN_CALL));
  const cancels: (() => void)[] = [];
  let port = 0;
  /** Resolves to "ok" or the error's status. */
  const signIn = (name: string, password: string, host = "127.0.0.1"): Promise<string> => {
    port += 1;
    const onCancel = (cancel: () => void): void => void cancels.push(cancel);
    const call = { ...OWN_CALL, caller: undefined, from: `${host}:${port}`, onCancel };
    return auth.authenticate({ name, password }, call).then(
      () => "ok",
      (error: { status: string }) => error.status,
    );
  };
  const millisecondsFor = async (name: string, host?: string): Promise<number> => {
    const began = clock.now();
    expect(await settled(signIn(name, "right", host))).toBe("ok");
    return clock.now() - began;
  };
  return { auth, clock, settled, signIn, millisecondsFor, cancels };
}

test("an outdated password that is tried 200 times a second delays nobody at its address", async () => {
  const { clock, settled, signIn, millisecondsFor } = await start();
  const tries: Promise<string>[] = [];
  for (let round = 0; round < 100; round += 1) {
    for (let each = 0; each < 20; each += 1) tries.push(signIn("ann", "outdated"));
    await clock.advance(100);
  }
  expect(await millisecondsFor("ann")).toBeLessThan(PASSWORD_REFUSAL_MILLISECONDS);
  expect(await millisecondsFor("root")).toBeLessThan(PASSWORD_REFUSAL_MILLISECONDS);
  expect(new Set(await settled(Promise.all(tries)))).toEqual(new Set(["invalidArgument"]));
});

test("a password that was refused works once it has become the user's", async () => {
  const { auth, settled, signIn } = await start();
  expect(await settled(signIn("ann", "next"))).toBe("invalidArgument");
  await settled(auth.changePassword({ name: "ann", password: "next" }, OWN_CALL));
  expect(await settled(signIn("ann", "next"))).toBe("ok");
});

test("guesses from one address are bounded, and another address gets the next turns", async () => {
  const { clock, settled, signIn, millisecondsFor } = await start();
  const guesses = Array.from({ length: 2000 }, (_, each) =>
    signIn(each < 500 ? "ann" : `nobody ${each}`, `guess ${each}`, "127.0.0.2"),
  );
  await clock.advance(50);
  expect(await millisecondsFor("root")).toBeLessThan(PASSWORD_REFUSAL_MILLISECONDS);
  expect(await millisecondsFor("ann")).toBeLessThan(1.5 * PASSWORD_REFUSAL_MILLISECONDS);
  const outcomes = await settled(Promise.all(guesses));
  expect(outcomes.slice(0, 500).filter((each) => each === "invalidArgument")).toHaveLength(20);
});

test("attempts whose callers have gone give up their place", async () => {
  const { clock, signIn, millisecondsFor, cancels } = await start();
  for (let each = 0; each < 20; each += 1) void signIn("ann", `guess ${each}`);
  await clock.advance(50);
  for (const cancel of cancels) cancel();
  expect(await millisecondsFor("ann")).toBeLessThan(1.5 * PASSWORD_REFUSAL_MILLISECONDS);
});

test("a user who signs in without end evicts only its own tokens", () => {
  const tokens = new SimpleTokens(
    {
      now: () => 0,
      wallClock: () => 0,
      randomBytes: (count) => new Uint8Array(count),
      sha256: () => ({ update: () => undefined, digest: () => Uint8Array.of(1) }),
    },
    1000,
  );
  const signIn = (user: string, tokenHash: Uint8Array): void =>
    tokens.follow({ kind: "signIn", user, revision: 1, tokenHash });
  const secret = tokens.create();
  signIn("ann", tokens.hashOf(secret));
  for (let each = 0; each < SIMPLE_TOKENS_MAX + 10; each += 1) {
    signIn("bob", Uint8Array.of(each >> 16, each >> 8, each));
  }
  expect(tokens.userOf(secret)).toBe("ann");
});
