/** `lease keep-alive` renews a lease until it is gone, or only once with `--once`, and prints each renewal. */
import { errorText } from "../../../../shared/api/errors.ts";
import { deferred } from "../../../../shared/base/deferred.ts";
import type { CallOptions, Caller } from "../../../../shared/transport/caller.ts";
import { LeaseKeeper } from "../../../../shared/sdk/client/store/lease.ts";
import { defaultPlatform } from "../../../../shared/transport/platform.ts";
import { isOutage } from "../../../../shared/transport/signals.ts";
import type { LinkResponseOf } from "../../../../shared/wire/link.ts";
import type { ReplyOf } from "../../../network/client/messages.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { Action } from "../../command.ts";
import { flatViews, idOf, onlyArgument } from "./leases.ts";
import { fieldLines, formatOf, headerFields, leaseText, show } from "../../output/show.ts";
import type { Views } from "../../output/show.ts";
import { withClient } from "../../target/target.ts";
import { parseLease } from "../../input/values.ts";

export const keepAlive: Action = (parsed, output) =>
  withClient(parsed, async (client) => {
    const ID = parseLease(onlyArgument(parsed, "a lease ID"));
    const isOnce = parsed.boolean("once");
    const transport = await client.transport();
    const renew = async (options?: CallOptions): Promise<LinkResponseOf<"leaseKeepAlive">> => {
      const response = await transport.caller.call(
        { method: "leaseKeepAlive", ids: [ID] },
        options,
      );
      const TTL = BigInt(response.ttlSeconds[0] ?? 0);
      const reply = { header: transport.headerOf(response.header), ID, TTL };
      if (TTL > 0n) show(parsed, output, keepAliveViews(reply, parsed.boolean("hex")));
      return response;
    };
    // The keeper retries after any error, but only an outage may end before the lease expires.
    const refused = deferred<never>();
    const call = (_request: unknown, options?: CallOptions) =>
      renew(options).catch((error: unknown) => {
        if (!isOutage(error)) refused.reject(error);
        throw error;
      });
    const platform = defaultPlatform();
    const keeper = new LeaseKeeper({ call: call as Caller["call"] }, platform);
    try {
      // When the keeper gives the lease up, the next renewal tells whether it is really gone.
      for (;;) {
        const sentAt = platform.now();
        const [ttlSeconds = 0] = (await renew()).ttlSeconds;
        if (ttlSeconds <= 0) break;
        if (isOnce) return EXIT.done;
        await Promise.race([
          keeper.keepAlive({ id: ID, ttlSeconds }, sentAt).lost,
          refused.promise,
        ]);
      }
    } finally {
      keeper.close();
    }
    if (isOnce) throw new CommandFailure(errorText("leaseNotFound"), EXIT.noConnection);
    if (formatOf(parsed) === "simple") output.out(`lease ${leaseText(ID)} expired or revoked.\n`);
    return EXIT.done;
  });

function keepAliveViews({ header, ID, TTL }: ReplyOf<"leaseKeepAlive">, isHex: boolean): Views {
  return {
    ...flatViews(header, { ID, TTL }),
    simple: () => `lease ${leaseText(ID)} keepalived with TTL(${TTL})\n`,
    fields: () =>
      headerFields(header, isHex) +
      fieldLines([
        ["ID", idOf(ID, isHex)],
        ["TTL", TTL],
      ]),
  };
}
