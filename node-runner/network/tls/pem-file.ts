/**
 * Reads the PEM files that flags name. Errors name the flag, the path and the expected content,
 * which OpenSSL's own errors don't.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { messageOf } from "../../../shared/base/message-of.ts";
import { decodeSavedText } from "../../system/files/text-encoding.ts";

/** A file that a flag names is unusable. The message says which, and why. */
export class GivenFileError extends Error {
  override readonly name = "GivenFileError";
}

type PemKind = "certificate" | "key";

interface PemFile {
  /** The flag as the operator writes it, such as `--cert-file`. */
  readonly flag: string;
  readonly path: string;
  readonly kind: PemKind;
}

const BEGIN: Readonly<Record<PemKind, RegExp>> = {
  certificate: /^-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----/m,
  key: /^-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----/m,
};

/** Returns the file as OpenSSL needs it: UTF-8, without a byte-order mark. Throws `GivenFileError`. */
export function readPem({ flag, path, kind }: PemFile): Buffer {
  const text = decodeSavedText(readGiven(flag, path)).text;
  if (!BEGIN[kind].test(text)) {
    throw new GivenFileError(
      `${flag}: ${path} holds no ${kind} in PEM form (a line "-----BEGIN ${kind === "key" ? "PRIVATE KEY" : "CERTIFICATE"}-----")`,
    );
  }
  const pem = Buffer.from(text);
  const parse = kind === "key" ? createPrivateKey : (bytes: Buffer) => new X509Certificate(bytes);
  try {
    parse(pem);
  } catch (cause) {
    const isLocked = text.includes("ENCRYPTED");
    const reason = isLocked
      ? "is protected by a passphrase, which can't be given: save it without one (openssl pkey -in FILE -out NEW)"
      : `holds a damaged ${kind}: ${messageOf(cause)}`;
    throw new GivenFileError(`${flag}: ${path} ${reason}`, { cause });
  }
  return pem;
}

type NamedFile = Omit<PemFile, "kind">;

/** Reads a certificate and its key. Throws `GivenFileError`, also if they don't match. */
export function readKeyPair(
  certificate: NamedFile,
  key: NamedFile,
): { readonly cert: Buffer; readonly key: Buffer } {
  const pair = {
    cert: readPem({ ...certificate, kind: "certificate" }),
    key: readPem({ ...key, kind: "key" }),
  };
  if (new X509Certificate(pair.cert).checkPrivateKey(createPrivateKey(pair.key))) return pair;
  throw new GivenFileError(
    `${key.flag}: ${key.path} is not the key of the certificate in ${certificate.path} (${certificate.flag})`,
  );
}

/**
 * Reads a client's --cacert, --cert and --key, each "" if not set. `prefix` precedes these flag
 * names.
 */
export function readClientFiles(
  prefix: "" | "discovery-" | "dest-",
  { cacert, cert, key }: { readonly cacert: string; readonly cert: string; readonly key: string },
): { readonly ca?: Buffer; readonly cert?: Buffer; readonly key?: Buffer } {
  const named = (name: string, path: string): NamedFile => ({ flag: `--${prefix}${name}`, path });
  return {
    ...(cacert !== "" && { ca: readPem({ ...named("cacert", cacert), kind: "certificate" }) }),
    ...(cert !== "" && key !== "" && readKeyPair(named("cert", cert), named("key", key))),
  };
}

/** Reads any file that a flag names. Throws `GivenFileError`. */
export function readGiven(flag: string, path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (cause) {
    throw new GivenFileError(`${flag} can't be read: ${messageOf(cause)}`, { cause });
  }
}
