/** A script that calls the command line, and reads its exit code and its standard output. */
import { writeFileSync } from "node:fs";
import { runCommand, show, startMember } from "./kit.js";

const member = await startMember();
const quorate = (line) => runCommand(`${line} --endpoints=${member.url}`);

await show("keys", async () => [
  await quorate("put a 1"),
  await quorate("get a --prefix"),
  await quorate("export"),
  await quorate("del a"),
]);
await show("an unknown flag", () => quorate("get a --colour"));
await show("an import with a comment", async () => {
  writeFileSync("keys.ndjson", '{"key":"noted","value":"1","comment":"by hand"}\n');
  const [code] = await quorate("import keys.ndjson");
  return [code, await quorate("get noted")];
});
await member.stop();
