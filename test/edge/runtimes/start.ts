/** Starts one of this folder's programs, which serve `quorate/proxy` on another runtime. */
import { Child } from "../../support/processes/child.ts";
import { trustVariables } from "../../support/processes/secured-cluster.ts";
import { edgeAt } from "../edge.ts";
import type { StartEdge } from "../edge.ts";

export function startProgram(
  program: { readonly command: string; readonly args: readonly string[] },
  { hasSockets }: { hasSockets: boolean },
): StartEdge {
  return async (peers, variables = {}) => {
    const child = await Child.start({
      ...program,
      env: {
        DENO_NO_UPDATE_CHECK: "1",
        ...(await trustVariables()),
        ...variables,
        QUORATE_PEERS: peers.join(","),
      },
      readyText: " end\n",
    });
    const edge = edgeAt(Number(/listening on (\d+) end/.exec(child.log)?.[1]));
    return { ...edge, url: hasSockets ? edge.url : undefined, stop: () => child.stop() };
  };
}
