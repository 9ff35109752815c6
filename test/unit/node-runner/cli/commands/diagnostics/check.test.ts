/**
 * `check datascale` against a member that serves no metrics.
 *
 * @module-tag slow
 */
import { expect, test } from "vitest";
import { runCommand } from "../../../../../../node-runner/cli/commands.ts";
import { ScriptedMember, answer } from "../../../../../support/peers/scripted-member.ts";

test("it says that the memory can't be read, and still deletes its keys", async () => {
  const asked: string[] = [];
  await using member = await ScriptedMember.start((path, stream) => {
    asked.push(path.split("/").at(-1) ?? "");
    answer(stream, new Uint8Array(0));
  });
  let said = "";
  const output = { out: (text: string) => (said += text), err: (text: string) => (said += text) };
  const flags = ["--auto-compact", "--auto-defrag", `--endpoints=${member.address}`];
  expect(await runCommand(["check", "datascale", ...flags], output)).toBe(1);
  expect(said).toContain("FAIL: Could not read process_resident_memory_bytes before");
  expect(said).toContain(`Finished defragmenting etcd member[${member.address}]`);
  expect(asked).toEqual(["Range", "DeleteRange", "Compact", "Defragment"]);
});
