/** The commands `auth enable|disable|status`, `user ...` and `role ...`. */
import { RpcError } from "../../../../shared/api/errors.ts";
import { equalBytes, prefixEnd } from "../../../../shared/base/bytes.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import { userAndPassword } from "../../../network/client/credentials.ts";
import { METHODS } from "../../../network/client/messages.ts";
import type {
  Message,
  MethodName,
  ReplyHeader,
  ReplyOf,
} from "../../../network/client/messages.ts";
import type { RequestOf } from "../../../network/client/messages.ts";
import { withClient } from "../../target/target.ts";
import { OPEN_END, rangeOf } from "../../input/values.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, CommandOutput, ParsedArgs } from "../../command.ts";
import { printable } from "../../output/escaped-output.ts";
import { quote } from "../../output/go-text.ts";
import { bytesOfArgument } from "../../input/raw-text.ts";
import { fieldLines, headerFields, joined, messageViews, show } from "../../output/show.ts";
import type { Views } from "../../output/show.ts";

/** Requires exactly one argument for each of `names`. */
function argumentsOf({ command, positionals }: ParsedArgs, ...names: readonly string[]): string[] {
  if (positionals.length === names.length) return [...positionals];
  const wanted = names.length === 0 ? "no arguments" : names.join(" and ");
  throw new CommandFailure(`${command.name} takes ${wanted}`);
}

/** Returns the views of a reply, with `simple` as its text. */
function viewsOf<Name extends MethodName>(
  parsed: ParsedArgs,
  method: Name,
  reply: ReplyOf<Name>,
  simple: () => string | Bytes,
): Views {
  const { header } = reply as { readonly header?: ReplyHeader };
  return {
    ...messageViews<Message>(METHODS[method].reply, reply),
    simple,
    fields: () => headerFields(header, parsed.boolean("hex")),
  };
}

/** Sends a change whose reply has only a header. */
async function change<Name extends MethodName>(
  parsed: ParsedArgs,
  output: CommandOutput,
  method: Name,
  request: RequestOf<Name>,
  done: string | Bytes,
): Promise<number> {
  const reply = await withClient(parsed, (client) => client.call(method, request));
  show(
    parsed,
    output,
    viewsOf(parsed, method, reply, () => joined([done, "\n"])),
  );
  return EXIT.done;
}

const ROOT = "root";

/** The user root must exist. The role root is created and granted if necessary. */
export const enable: Action = (parsed, output) => {
  argumentsOf(parsed);
  return withClient(parsed, async (client) => {
    try {
      await client.call("authEnable", {});
    } catch (error) {
      if (!(error instanceof RpcError) || error.code !== "rootRoleNotExist") throw error;
      await client.call("roleAdd", { name: ROOT });
      await client.call("userGrantRole", { user: ROOT, role: ROOT });
      await client.call("authEnable", {});
    }
    output.out("Authentication Enabled\n");
    return EXIT.done;
  });
};

export const disable: Action = async (parsed, output) => {
  argumentsOf(parsed);
  await withClient(parsed, (client) => client.call("authDisable", {}));
  output.out("Authentication Disabled\n");
  return EXIT.done;
};

export const status: Action = async (parsed, output) => {
  argumentsOf(parsed);
  const reply = await withClient(parsed, (client) => client.call("authStatus", {}));
  show(parsed, output, {
    ...messageViews(METHODS.authStatus.reply, reply),
    simple: () => `Authentication Status: ${reply.enabled}\nAuthRevision: ${reply.authRevision}\n`,
  });
  return EXIT.done;
};

/** Prompts twice, or with `--interactive=false` reads the first word of standard input. */
async function newPassword(parsed: ParsedArgs, user: string): Promise<string> {
  const { askPassword, readPassword } = await import("../../input/password.ts");
  if (!parsed.boolean("interactive")) return readPassword();
  const password = await askPassword(`Password of ${user}: `);
  if (password === "") throw new CommandFailure("the password is empty");
  const again = await askPassword(`Type password of ${user} again for confirmation: `);
  if (again !== password) throw new CommandFailure("the passwords are different: try again");
  return password;
}

export const userAdd: Action = async (parsed, output) => {
  const [text = ""] = argumentsOf(parsed, "a user's name");
  const hasNone = parsed.boolean("no-password");
  const { name, password: known } = hasNone
    ? { name: text, password: "" }
    : userAndPassword(text, parsed.text("new-user-password"));
  if (name === "") throw new CommandFailure("a user needs a name");
  const password = known ?? (await newPassword(parsed, name));
  const request = { name, password, options: { no_password: hasNone } };
  return change(parsed, output, "userAdd", request, `User ${name} created`);
};

export const userDelete: Action = (parsed, output) => {
  const [name = ""] = argumentsOf(parsed, "a user's name");
  return change(parsed, output, "userDelete", { name }, `User ${name} deleted`);
};

export const userPassword: Action = async (parsed, output) => {
  const [name = ""] = argumentsOf(parsed, "a user's name");
  const request = { name, password: await newPassword(parsed, name) };
  return change(parsed, output, "userChangePassword", request, "Password updated");
};

export const userGrantRole: Action = (parsed, output) => {
  const [user = "", role = ""] = argumentsOf(parsed, "a user's name", "a role's name");
  const done = `Role ${role} is granted to user ${user}`;
  return change(parsed, output, "userGrantRole", { user, role }, done);
};

export const userRevokeRole: Action = (parsed, output) => {
  const [name = "", role = ""] = argumentsOf(parsed, "a user's name", "a role's name");
  const done = `Role ${role} is revoked from user ${name}`;
  return change(parsed, output, "userRevokeRole", { name, role }, done);
};

export const userGet: Action = (parsed, output) => {
  const [name = ""] = argumentsOf(parsed, "a user's name");
  return withClient(parsed, async (client) => {
    const reply = await client.call("userGet", { name });
    if (parsed.boolean("detail")) {
      output.out(`User: ${name}\n`);
      for (const role of reply.roles) {
        output.out("\n");
        showRole(parsed, output, role, await client.call("roleGet", { role }));
      }
      return EXIT.done;
    }
    show(parsed, output, {
      ...messageViews(METHODS.userGet.reply, reply),
      simple: () =>
        `User: ${name}\nRoles:${reply.roles.map((role) => ` ${printable(role)}`).join("")}\n`,
    });
    return EXIT.done;
  });
};

export const userList: Action = async (parsed, output) => {
  argumentsOf(parsed);
  const reply = await withClient(parsed, (client) => client.call("userList", {}));
  show(parsed, output, {
    ...messageViews(METHODS.userList.reply, reply),
    simple: () => reply.users.map((user) => `${printable(user)}\n`).join(""),
  });
  return EXIT.done;
};

export const roleAdd: Action = (parsed, output) => {
  const [name = ""] = argumentsOf(parsed, "a role's name");
  return change(parsed, output, "roleAdd", { name }, `Role ${name} created`);
};

export const roleDelete: Action = (parsed, output) => {
  const [role = ""] = argumentsOf(parsed, "a role's name");
  return change(parsed, output, "roleDelete", { role }, `Role ${role} deleted`);
};

export const roleList: Action = async (parsed, output) => {
  argumentsOf(parsed);
  const reply = await withClient(parsed, (client) => client.call("roleList", {}));
  const { header, roles } = reply;
  show(parsed, output, {
    ...messageViews(METHODS.roleList.reply, reply),
    simple: () => roles.map((role) => `${printable(role)}\n`).join(""),
    fields: () =>
      `${headerFields(header, parsed.boolean("hex"))}"Roles" :${roles.map((role) => ` ${quote(role)}`).join("")}\n`,
  });
  return EXIT.done;
};

export const roleGet: Action = async (parsed, output) => {
  const [role = ""] = argumentsOf(parsed, "a role's name");
  const reply = await withClient(parsed, (client) => client.call("roleGet", { role }));
  showRole(parsed, output, role, reply);
  return EXIT.done;
};

type Permission = ReplyOf<"roleGet">["perm"][number];

const PERMISSIONS = ["READ", "WRITE", "READWRITE"] as const;

function showRole(
  parsed: ParsedArgs,
  output: CommandOutput,
  role: string,
  reply: ReplyOf<"roleGet">,
): void {
  const { header, perm } = reply;
  show(parsed, output, {
    ...messageViews(METHODS.roleGet.reply, reply),
    simple: () => {
      const ranges = (type: (typeof PERMISSIONS)[number]): (string | Bytes)[] => {
        if (role === ROOT && perm.length === 0) return ["\t[, <open ended>\n"];
        return perm
          .filter(({ permType }) => [type, "READWRITE"].includes(PERMISSIONS[permType] ?? ""))
          .map(rangeLine);
      };
      const parts = ["KV Read:\n", ...ranges("READ"), "KV Write:\n", ...ranges("WRITE")];
      return joined([`Role ${role}\n`, ...parts]);
    },
    fields: () =>
      headerFields(header, parsed.boolean("hex")) +
      perm
        .map(({ permType, key, range_end }) =>
          fieldLines([
            ["PermType", ` ${PERMISSIONS[permType] ?? permType}`],
            ["Key", quote(key)],
            ["RangeEnd", quote(range_end)],
          ]),
        )
        .join(""),
  });
}

function rangeLine({ key, range_end }: Permission): Bytes {
  if (range_end.length === 0) return joined(["\t", key, "\n"]);
  const isOpen = equalBytes(range_end, OPEN_END);
  const isPrefix = key.length > 0 && equalBytes(range_end, prefixEnd(key) ?? OPEN_END);
  return joined([
    "\t[",
    key,
    ", ",
    ...(isOpen ? ["<open ended>"] : [range_end, ")"]),
    ...(isPrefix ? [" (prefix ", key, ")"] : []),
    "\n",
  ]);
}

/** Parses a range as `get` does, except that an empty key means the lowest possible one. */
function permittedRange(parsed: ParsedArgs, keys: readonly string[]) {
  const flags = { isPrefix: parsed.boolean("prefix"), isFromKey: parsed.boolean("from-key") };
  const { key, range_end } = rangeOf(keys, flags);
  return { key: key.length === 0 ? OPEN_END : key, range_end };
}

export const grantPermission: Action = (parsed, output) => {
  const [name, type = "", ...keys] = parsed.positionals;
  if (name === undefined || keys.length === 0 || keys.length > 2) {
    throw new CommandFailure(
      "role grant-permission takes a role's name, read, write or readwrite, and a key or a range",
    );
  }
  const permType = PERMISSIONS.findIndex((each) => each === type.toUpperCase());
  if (permType < 0) {
    throw new CommandFailure(`"${type}" is not a permission: it must be read, write or readwrite`);
  }
  const request = { name, perm: { permType, ...permittedRange(parsed, keys) } };
  return change(parsed, output, "roleGrantPermission", request, `Role ${name} updated`);
};

export const revokePermission: Action = (parsed, output) => {
  const [role, ...keys] = parsed.positionals;
  if (role === undefined || keys.length === 0 || keys.length > 2) {
    throw new CommandFailure("role revoke-permission takes a role's name, and a key or a range");
  }
  const range = permittedRange(parsed, keys);
  const { range_end: end } = range;
  const key = bytesOfArgument(keys[0] ?? "");
  const revoked = equalBytes(end, OPEN_END)
    ? ["range [", key, ", <open ended>"]
    : end.length === 0
      ? ["key ", key]
      : ["range [", key, ", ", end, ")"];
  const done = joined(["Permission of ", ...revoked, ` is revoked from role ${role}`]);
  return change(parsed, output, "roleRevokePermission", { role, ...range }, done);
};
