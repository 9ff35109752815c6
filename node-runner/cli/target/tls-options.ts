/** The TLS options of `--cacert`, `--cert`, `--key` and `--insecure-skip-tls-verify`. */
import tls from "node:tls";
import type { ConnectionOptions } from "node:tls";
import { readClientFiles } from "../../network/tls/pem-file.ts";
import { CommandFailure } from "../command.ts";
import type { ParsedArgs } from "../command.ts";

/**
 * Has no property unless a flag asks for one. Throws `CommandFailure`, and `GivenFileError` for a
 * file that can't be used.
 */
export function tlsOptions(parsed: ParsedArgs, side: "" | "dest-"): ConnectionOptions {
  const text = (flag: string): string => parsed.text(`${side}${flag}`);
  const cacert = text("cacert");
  const cert = text("cert");
  const key = text("key");
  if (!cert !== !key) {
    throw new CommandFailure(`--${side}cert and --${side}key go together: pass both or neither`);
  }
  const domain = side === "" && parsed.has("discovery-srv") ? parsed.text("discovery-srv") : "";
  return {
    ...readClientFiles(side, { cacert, cert, key }),
    ...(parsed.command.name === "make-mirror" && mirrorAuthorities(parsed, side)),
    // A forged DNS response could name any host, so the certificate must be the domain's own.
    ...(domain && !parsed.boolean("insecure-discovery") && { servername: domain }),
    ...(parsed.boolean(`${side}insecure-skip-tls-verify`) && { rejectUnauthorized: false }),
  };
}

/** A mirror's `--cacert` serves both sides, so it adds to the system's CAs: one side may be public. */
function mirrorAuthorities(parsed: ParsedArgs, side: "" | "dest-"): ConnectionOptions {
  if (side === "dest-" && parsed.text("dest-cacert") !== "") return {};
  const { ca } = readClientFiles("", { cacert: parsed.text("cacert"), cert: "", key: "" });
  return ca === undefined ? {} : { ca: [...tls.getCACertificates(), ca] };
}
