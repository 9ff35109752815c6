/** Tests a subcommand's output for an incomplete or wrong name, and for a request for help. */
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { expect, test } from "vitest";
import { COMMAND_TABLE } from "../../../../node-runner/cli/command-table.ts";
import { overview } from "../../../../node-runner/cli/help.ts";
import { runCommand } from "../../../../node-runner/cli/commands.ts";

async function run(...args: string[]) {
  let [out, err] = ["", ""];
  const output = { out: (text: string) => (out += text), err: (text: string) => (err += text) };
  const code = await runCommand(args, output);
  return { code, out, err };
}

test("flags alone are left to the member", async () => {
  for (const args of [[], ["--name=a"], ["--name", "get"], ["--endpoints=a:1"]])
    expect(await run(...args)).toEqual({ code: undefined, out: "", err: "" });
});

test.each([
  [["stray"], 'there is no command "stray"; `quorate help` lists them all'],
  [["gte", "a"], 'there is no command "gte"; did you mean get?'],
  [["--endpoints=a:1", "gte", "a"], 'there is no command "gte"; did you mean get?'],
  [[""], 'there is no command ""; `quorate help` lists them all'],
])("%j calls no command, and says so in plain text", async (args, text) => {
  expect(await run(...args)).toEqual({ code: 1, out: "", err: `Error: ${text}\n` });
});

test("an unknown flag prints the usage, and how to pass it as an argument", async () => {
  const { code, err } = await run("put", "a", "-x");
  expect(code).toBe(1);
  expect(err).toContain("unknown flag: -x; an argument that begins with - goes after --\n");
  expect(err).toContain("usage: quorate put KEY [VALUE] [flags]");
});

test("an unambiguous abbreviation names a command, as in etcdctl", async () => {
  expect((await run("compact")).err).toContain("usage: quorate compaction REVISION");
  expect((await run("snap", "rest")).err).toContain("usage: quorate snapshot restore FILE");
  expect((await run("comp")).err).toContain('no command "comp"');
});

test.each([
  [["wal"], "wal needs a subcommand\nusage: quorate wal dump DIRECTORY"],
  [["wal", "tail"], "wal has no subcommand tail\nusage: quorate wal dump DIRECTORY"],
  [["snapshot", "load", "x"], "snapshot has no subcommand load\nusage: quorate snapshot save FILE"],
  [["wal", "dump"], "wal dump needs one directory\nusage: quorate wal dump DIRECTORY"],
  [["make-mirror"], "(an argument or --dest-edge)\nusage: quorate make-mirror"],
  [["member", "change"], "--promote and --remove\nusage: quorate member change"],
])("%j is wrong usage", async (args, text) => {
  const { code, out, err } = await run(...args);
  expect(code).toBe(2);
  expect(out).toBe("");
  expect(err).toContain(text);
});

test("help covers one command, a family of commands, or all", async () => {
  const one = await run("snapshot", "save", "--help");
  expect(one).toMatchObject({ code: 0, err: "" });
  expect(one.out).toContain("quorate snapshot save FILE");
  expect(one.out).not.toContain("restore");

  const family = await run("snapshot", "-h");
  expect(family.code).toBe(0);
  for (const name of ["save", "status", "restore"])
    expect(family.out).toContain(`quorate snapshot ${name} FILE`);

  for (const name of ["get KEY", "member", "make-mirror", "wal dump", "--data-dir"])
    expect(overview(COMMAND_TABLE)).toContain(`\n  ${name} `);
});

test("commands without a cluster accept the connection flags of an alias", async () => {
  for (const command of [["version"], ["completion", "bash"], ["help", "get"]]) {
    const plain = await run(...command);
    expect(plain).toMatchObject({ code: 0, err: "" });
    expect(await run("--endpoints=a:1", ...command, "--dial-timeout=7s")).toEqual(plain);
  }
  expect(await run("version", "--nothing")).toMatchObject({ code: 2, out: "" });
});

test.each([
  [[], "PRI"],
  [["--insecure-transport=false"], "\u0016\u0003\u0001"],
  [["--insecure-skip-tls-verify"], "\u0016\u0003\u0001"],
])("an endpoint without a scheme has TLS if the flags ask for it: %j", async (flags, greeting) => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const times = ["--dial-timeout=1s", "--command-timeout=1s"];
  const called = run("get", "a", `--endpoints=127.0.0.1:${port}`, ...times, ...flags);
  const [socket] = (await once(server, "connection")) as [Socket];
  const [bytes] = (await once(socket, "data")) as [Buffer];
  expect(bytes.toString("latin1", 0, 3)).toBe(greeting);
  server.close();
  socket.destroy();
  expect((await called).code).toBe(1);
});

test.skipIf(process.platform === "win32")(
  "bash completes each command with its own flags",
  async () => {
    const commands = Object.values(COMMAND_TABLE.groups).flat();
    const lines = commands.map(
      ({ name }) =>
        `COMP_LINE="quorate ${name} --"; COMP_POINT=99; _quorate; echo "\${COMPREPLY[*]}"`,
    );
    const input = (await run("completion", "bash")).out + lines.join("\n");
    const offers = execFileSync("bash", { input, encoding: "utf8" }).split("\n");
    for (const [position, { name, flags, isClient }] of commands.entries()) {
      const own = [...flags, ...(isClient ? COMMAND_TABLE.clientFlags : [])];
      const offered = new Set(offers[position]?.match(/(?<=--)[\w-]+/g));
      expect([name, offered]).toEqual([name, new Set(own.map((flag) => flag.name))]);
    }
  },
);
