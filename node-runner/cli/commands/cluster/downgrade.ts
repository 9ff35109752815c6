/** `downgrade validate|enable|cancel` are etcd's steps before a rollback. `upgrade finalize` gives the rollback up. */
import { DOWNGRADE_REPLY, FINALIZE_REPLY } from "../../../network/client/messages.ts";
import { isUnknownCall } from "../../../network/client/unknown-call.ts";
import { withClient } from "../../target/target.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { messageViews, show } from "../../output/show.ts";

/** The position is the action's number in etcd's API. */
const ACTIONS = ["validate", "enable", "cancel"] as const;

const actionOf =
  (name: (typeof ACTIONS)[number]): Action =>
  async (parsed, output) => {
    // As in etcdctl, `cancel` ignores a version.
    const version = name === "cancel" ? "" : onlyVersion(parsed);
    const request = { action: ACTIONS.indexOf(name), version };
    const reply = await withClient(parsed, (client) => client.call("downgrade", request));
    show(parsed, output, {
      ...messageViews(DOWNGRADE_REPLY, reply),
      simple: () => `Downgrade ${name} success, cluster version ${reply.version}\n`,
    });
    return EXIT.done;
  };

function onlyVersion({ positionals, command }: ParsedArgs): string {
  const [version = ""] = positionals;
  if (version !== "" && positionals.length === 1) return version;
  throw new CommandFailure(`${command.name} needs one target version, such as 3.6`);
}

export const validate = actionOf("validate");
export const enable = actionOf("enable");
export const cancel = actionOf("cancel");

export const finalize: Action = async (parsed, output) => {
  if (parsed.positionals.length > 0)
    throw new CommandFailure("upgrade finalize takes no arguments");
  const reply = await withClient(parsed, (client) =>
    client.call("finalizeUpgrade", {}).catch((error: unknown) => {
      if (!isUnknownCall(error)) throw error;
      throw new CommandFailure(
        `${error.message}. This needs Quorate 0.6.0 or later: upgrade all members first`,
      );
    }),
  );
  show(parsed, output, {
    ...messageViews(FINALIZE_REPLY, reply),
    simple: () => `Upgrade finalized, cluster version ${reply.version}\n`,
  });
  return EXIT.done;
};
