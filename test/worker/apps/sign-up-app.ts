/** A Worker whose function returns personal data. `/find/<text>/<voter>` lists that voter's tables with the text. */
import { defineFunctions } from "../../../shared/sdk/client/index.ts";
import { createApp, withFunctions } from "../../../worker/edge.ts";
import type { EdgeEnv } from "../../../worker/upstream/bindings.ts";

export { LeaseHub, Replica } from "../../../worker/edge.ts";

const functions = defineFunctions({
  signUp(tx, address: string) {
    tx.put(`users/${address}`, address.repeat(200));
    return { address };
  },
});

export class PeerObject extends withFunctions(functions) {
  tablesWith(text: string): string[] {
    const { sql } = this.ctx.storage;
    const query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT GLOB '_*'";
    const holds = (cell: unknown): boolean =>
      (cell instanceof ArrayBuffer ? new TextDecoder().decode(cell) : String(cell)).includes(text);
    const names = [...sql.exec<{ name: string }>(query)].map(({ name }) => name);
    return names.filter((name) =>
      [...sql.exec(`SELECT * FROM ${name}`)].flatMap(Object.values).some(holds),
    );
  }
}

const edge = createApp({ functions });

export default {
  async fetch(request: Request, env: EdgeEnv, context: ExecutionContext): Promise<Response> {
    const [, action, text = "", voter] = new URL(request.url).pathname.split("/");
    if (action !== "find") return edge.fetch(request, env, context);
    const voters = env.PEER as unknown as DurableObjectNamespace<PeerObject>;
    return Response.json(await voters.getByName(`quorate/${voter}`).tablesWith(text));
  },
};
