/** Says what to start when `wrangler dev` runs alone: it serves the edge, but not the members of `wrangler.toml`. */
import { RpcError } from "../../shared/api/errors.ts";

const LOCAL_PORTS = [2379, 22379, 32379];
const ADVICE =
  "If these members aren't running, start them with `npm start -- --no-edge`, or outside a clone with " +
  "`npx quorate dev --no-edge`. `npx wrangler dev --env serverless` needs no members";

/** Adds the advice to an error that lists a failure of each local member. Returns any other error unchanged. */
export function withLocalClusterAdvice(error: RpcError): RpcError {
  const { status, message, outcome } = error;
  if (status !== "unavailable") return error;
  const words = message.split(/:? /);
  if (!LOCAL_PORTS.every((port) => words.includes(`http://127.0.0.1:${port}`))) return error;
  return new RpcError(status, `${message.replace(/\.$/, "")}. ${ADVICE}`, {
    code: error.code,
    outcome,
  });
}
