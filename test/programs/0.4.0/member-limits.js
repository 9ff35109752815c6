/** The limits of a member. Those whose defaults would take gigabytes to reach are lowered by their flags. */
import { connect, get, nested } from "quorate/client";
import { refusal, runCommand, show, showLargest, startMember, times } from "./kit.js";

const member = await startMember(
  "--max-watches-per-connection=20",
  "--quota-backend-bytes=4000000",
);
const store = connect({ endpoints: [member.url] });

await show("the defaults of the limits", async () => {
  const [, help] = await runCommand("help flags");
  const names =
    "request-bytes|txn-ops|watches-per-connection|(?:watches|leases|write-bytes)-per-caller";
  const found = [...help.matchAll(new RegExp(`--max-(${names})\\b[^]*?(\\d{3,})`, "g"))];
  if (found.length < 6) throw new Error("the help lacks a limit");
  return found.map(([, name, value]) => [name, value]);
});
await show("a connection's watches", async () => {
  const watches = times(20, (at) => store.watch(`w/${at}`));
  await Promise.all(watches.map(({ ready }) => ready));
  return refusal(() => store.watch("one more").ready);
});
const nestedGets = (count) =>
  store.txn({ do: times(64, () => nested({ do: times(count, () => get("a")) })) });
await showLargest("the operations of nested transactions", nestedGets, 60, 70);
async function rangeWithItems(count) {
  const body = JSON.stringify({ key: btoa("a"), unknown: times(count, () => ({})) });
  const response = await fetch(`${member.url}/v3/kv/range`, { method: "POST", body });
  const { message } = await response.json();
  if (!response.ok) throw Object.assign(new Error(message), { status: response.status });
}
await showLargest("a request's items", rangeWithItems, 1000, 5000);
await show("the space quota", async () => {
  const fill = async () => {
    for (let at = 0; at < 100; at += 1) await store.put(`large/${at}`, "x".repeat(500_000));
  };
  return [await refusal(fill), (await store.delete("large/0")).deleted];
});
store.close();
await member.stop();
