/**
 * Generates self-signed certificates (--auto-tls, --peer-auto-tls). They prevent eavesdropping but
 * prove no identity. They are kept in the data directory, so that a restart presents the same one.
 */
// The X.509 library needs this polyfill to be loaded first.
import "reflect-metadata";
import { randomBytes, webcrypto } from "node:crypto";
import { chmodSync, mkdirSync, rmSync, statSync } from "node:fs";
import { isIP } from "node:net";
import { join } from "node:path";
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { utf8 } from "../../../shared/base/bytes.ts";
import { NodeFiles } from "../../system/files/node-files.ts";
import { replaceFile } from "../../system/files/replace-file.ts";

export interface SelfSignedOptions {
  /** The directory for `cert.pem` and `key.pem`, created if missing. */
  readonly folder: string;
  /** Names and addresses that the certificate is for. */
  readonly hosts: readonly string[];
  readonly validityYears: number;
  /** Milliseconds since the Unix epoch. */
  readonly now: number;
}

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;
const YEAR_MILLISECONDS = 365 * 24 * 60 * 60 * 1000;

/** Returns the paths of the certificate and its key, and generates both if they are missing. */
export async function ensureSelfSigned(
  options: SelfSignedOptions,
): Promise<{ certFile: string; keyFile: string }> {
  const { folder } = options;
  const files = { certFile: join(folder, "cert.pem"), keyFile: join(folder, "key.pem") };
  if (hasContent(files.certFile) && hasContent(files.keyFile)) return files;
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const { certificate, key } = await selfSigned(options);
  const disk = new NodeFiles();
  // The certificate is written last, so that a crash never leaves an old one beside a new key.
  rmSync(files.certFile, { force: true });
  replaceFile(disk, files.keyFile, utf8(`${key}\n`));
  replaceFile(disk, files.certFile, utf8(`${certificate}\n`));
  chmodSync(files.certFile, 0o644);
  return files;
}

async function selfSigned({ hosts, validityYears, now }: SelfSignedOptions) {
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ["sign", "verify"]);
  const certificate = await X509CertificateGenerator.createSelfSigned(
    {
      serialNumber: randomBytes(16).toString("hex"),
      name: "O=quorate",
      notBefore: new Date(now),
      notAfter: new Date(now + validityYears * YEAR_MILLISECONDS),
      signingAlgorithm: ALGORITHM,
      keys,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(
          KeyUsageFlags.digitalSignature | KeyUsageFlags.keyEncipherment,
          true,
        ),
        new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth, ExtendedKeyUsage.clientAuth]),
        new SubjectAlternativeNameExtension(
          [...new Set(hosts)].map(
            (value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value }) as const,
          ),
        ),
      ],
    },
    crypto,
  );
  const key = await webcrypto.subtle.exportKey("pkcs8", keys.privateKey);
  return { certificate: certificate.toString("pem"), key: PemConverter.encode(key, "PRIVATE KEY") };
}

/** Releases up to 0.5.0 did not sync these files, so a power cut may have left one empty. */
function hasContent(path: string): boolean {
  return (statSync(path, { throwIfNoEntry: false })?.size ?? 0) > 0;
}
