/** Reads and validates the key files that `--auth-token=jwt,...` names. */
import { createPrivateKey, createPublicKey, createSecretKey } from "node:crypto";
import type { KeyObject } from "node:crypto";
import { ConfigError } from "../../config/values.ts";
import { decodeSavedText } from "../../system/files/text-encoding.ts";
import { readGiven } from "../../network/tls/pem-file.ts";

export const FLAG = "--auth-token";

/** Node's key type for each algorithm family, by the first two letters of `sign-method`. */
const KEY_TYPES: Readonly<Record<string, string>> = {
  RS: "rsa",
  PS: "rsa",
  ES: "ec",
  Ed: "ed25519",
};
const CURVES: Readonly<Record<string, string>> = {
  ES256: "prime256v1",
  ES384: "secp384r1",
  ES512: "secp521r1",
};

export interface TokenKeys {
  /** Undefined if only a public key is configured. */
  readonly signing: KeyObject | undefined;
  readonly verifying: KeyObject;
}

/** Throws `ConfigError` or `GivenFileError` unless the keys suit `algorithm` and each other. */
export function readTokenKeys(algorithm: string, options: ReadonlyMap<string, string>): TokenKeys {
  const readFile = (name: string): Buffer | undefined => {
    const path = options.get(name) ?? "";
    return path === "" ? undefined : readGiven(`${FLAG}: ${name}`, path);
  };
  const privateFile = readFile("priv-key");
  const publicFile = readFile("pub-key");
  if (algorithm.startsWith("HS")) {
    if (privateFile === undefined || privateFile.length === 0) {
      throw new ConfigError(`${FLAG}: ${algorithm} needs priv-key, a file with the secret`);
    }
    const secret = createSecretKey(privateFile);
    return { signing: secret, verifying: secret };
  }
  const signing = privateFile && parseKey("priv-key", privateFile, createPrivateKey);
  const derived = signing && createPublicKey(signing);
  const verifying = publicFile ? parseKey("pub-key", publicFile, createPublicKey) : derived;
  if (verifying === undefined) {
    throw new ConfigError(`${FLAG}: ${algorithm} needs priv-key, or pub-key to only verify tokens`);
  }
  if (derived !== undefined && !derived.equals(verifying)) {
    throw new ConfigError(`${FLAG}: pub-key is not the public part of priv-key`);
  }
  const isRightType = verifying.asymmetricKeyType === KEY_TYPES[algorithm.slice(0, 2)];
  if (!isRightType || verifying.asymmetricKeyDetails?.namedCurve !== CURVES[algorithm]) {
    throw new ConfigError(`${FLAG}: the key has the wrong type or curve for ${algorithm}`);
  }
  return { signing, verifying };
}

function parseKey(name: string, file: Buffer, parse: (pem: string) => KeyObject): KeyObject {
  try {
    return parse(decodeSavedText(file).text);
  } catch (cause) {
    throw new ConfigError(`${FLAG}: ${name} holds no key in PEM form`, { cause });
  }
}
