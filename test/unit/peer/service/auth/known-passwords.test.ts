/** Credentials that have matched need no budget, until the password changes. */
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { utf8 } from "../../../../../shared/base/bytes.ts";
import type { Host } from "../../../../../shared/peer/host.ts";
import { DEFAULT_SIGN_IN } from "../../../../../shared/peer/peer.ts";
import { Passwords } from "../../../../../shared/peer/service/auth/passwords.ts";
import type { StateMachine } from "../../../../../shared/peer/state/state-machine.ts";

test("a guesser at a costly hash doesn't lock out a user who has signed in before", async () => {
  let stored = "$2b$13$right";
  const host = {
    now: () => 0,
    schedule: (_milliseconds: number, run: () => void) => queueMicrotask(run),
    sha256: () => createHash("sha256"),
    report: () => undefined,
    passwords: { matches: async (password: string, hash: string) => hash === `$2b$13$${password}` },
  } as unknown as Host;
  const users = { revision: 1, user: () => ({ passwordHash: utf8(stored) }) };
  const config = { ...DEFAULT_SIGN_IN, blocksEventLoop: true };
  const passwords = new Passwords(host, { users } as unknown as StateMachine, config);
  const signIn = (password: string, from: string) =>
    passwords.check({ name: "ada", password }, { from, onCancel: () => undefined });

  expect(await signIn("right", "user")).toBe(1);
  await expect(signIn("guess", "guesser")).rejects.toMatchObject({ code: "authFailed" });
  await expect(signIn("another", "guesser")).rejects.toThrow("too many sign-ins");
  expect(await signIn("right", "user")).toBe(1);
  stored = "$2b$13$changed";
  await expect(signIn("right", "user")).rejects.toThrow("too many sign-ins");
});
