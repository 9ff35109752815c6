/** `run`: calls one of the app's functions and prints its result as JSON, or lists the functions. */
import { messageOf } from "../../../../shared/base/message-of.ts";
import type { Admin } from "../../../../shared/sdk/client/functions/admin.ts";
import { functionsOf } from "../../../../shared/sdk/client/functions/client.ts";
import { encodeArguments } from "../../../../shared/sdk/client/functions/encode-arguments.ts";
import { FunctionError, decodeOutcome } from "../../../../shared/sdk/client/functions/outcome.ts";
import { storeOf } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action, ParsedArgs } from "../../command.ts";
import { formatOf, show } from "../../output/show.ts";
import { impliedStore, localAdvice } from "../../target/local-target.ts";
import { targetOf, withClient } from "../../target/target.ts";
import { parseLossless } from "../../input/json-values.ts";
import { functionCallOptions } from "../keys/collection-code.ts";

const EXAMPLE = `'["ada", 10]'`;

export const run: Action = async (parsed, output) => {
  const [name, text = "[]", ...rest] = parsed.positionals;
  if (rest.length > 0) {
    throw new CommandFailure(`run takes all arguments in one JSON array, such as ${EXAMPLE}`);
  }
  const args = encodeArguments(argumentsIn(text, (note) => output.err(`${note}\n`)));
  const indent = formatOf(parsed) === "json" ? 0 : 2;
  await refuseMembers(parsed);
  if (name === undefined) return listFunctions(parsed, output);
  const { outcome } = await withClient(parsed, async (client) => {
    const { caller } = await client.transport();
    return caller.call({ method: "run", name, args }, functionCallOptions(parsed));
  });
  try {
    const result = decodeOutcome(outcome);
    if (result !== undefined) output.out(`${JSON.stringify(result, undefined, indent)}\n`);
    return EXIT.done;
  } catch (error) {
    if (!(error instanceof FunctionError)) throw error;
    if (error.data !== undefined) output.err(`Data: ${JSON.stringify(error.data)}\n`);
    throw new CommandFailure(`${name} failed, and wrote nothing: ${error.message}`, EXIT.failed);
  }
};

const listFunctions: Action = async (parsed, output) => {
  const functions = await withClient(parsed, async (client) =>
    functionsOf<Admin>(await storeOf(client))["quorate.functions"](),
  );
  const lines = functions.map(({ name, readOnly }) => `${name}${readOnly ? " (read-only)" : ""}\n`);
  show(parsed, output, {
    simple: () => lines.join(""),
    json: () => `${JSON.stringify({ functions })}\n`,
  });
  return EXIT.done;
};

/** An array holds the arguments, as in the HTTP API. Any other value is the only argument. */
function argumentsIn(text: string, note: (text: string) => void): unknown[] {
  try {
    const value = parseLossless(text, note);
    return Array.isArray(value) ? value : [value];
  } catch (error) {
    throw new CommandFailure(`the arguments must be JSON, such as ${EXAMPLE}: ${messageOf(error)}`);
  }
}

async function refuseMembers(parsed: ParsedArgs): Promise<void> {
  if ((await targetOf(parsed)).isEdge) return;
  const local = await impliedStore(parsed, ".");
  const advice = local === undefined ? "" : `\n${localAdvice(local).trimEnd()}`;
  throw new CommandFailure(
    `functions run in your Worker or edge, and not in members: pass its URL with --edge${advice}`,
    EXIT.failed,
  );
}
