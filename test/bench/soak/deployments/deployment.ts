/** What a soak run needs of a deployment, and the settings that the deployments share. */
import { randomBytes } from "node:crypto";
import type { CertificateAuthority } from "../../../support/processes/certificates.ts";
import type { Target } from "../load/session.ts";
import type { Size, SoakOptions } from "../options.ts";
import type { Gauges } from "../record.ts";

export interface Fault {
  readonly name: string;
  /** Resolves once the affected process serves again. */
  inject(): Promise<void>;
}

/** The flags and variables with which a `quorate` command reaches a store as its administrator. */
export interface Access {
  readonly flags: readonly string[];
  readonly env: Readonly<Record<string, string>>;
}

export interface Backup {
  readonly url: string;
  /** It reaches every member, and its variables also open the backup. */
  readonly access: Access;
}

export interface Deployment {
  readonly target: Target;
  /** A probe for each server process, by its name. */
  readonly probes: Readonly<Record<string, () => Promise<Gauges>>>;
  readonly faults: readonly Fault[];
  readonly backup?: Backup;
}

export interface Setting extends SoakOptions {
  /** The folder in which the package is installed. */
  readonly project: string;
  /** The CA that workerd trusts. */
  readonly ca: CertificateAuthority;
  /** It stops the deployment's processes. */
  readonly stack: AsyncDisposableStack;
}

export type Deploy = (setting: Setting) => Promise<Deployment>;

export const SECRETS = {
  QUORATE_SECRET: randomBytes(32).toString("hex"),
  QUORATE_BACKUP_KEY: randomBytes(32).toString("hex"),
};

export const JWT_KEYS = JSON.stringify({ kty: "oct", k: randomBytes(32).toString("base64url") });

/** The history must outlast a fault on a busy machine, or the watches couldn't resume. */
const RETENTION_SECONDS_MIN = 120;

/** With the manual's retention of an hour, no run would see a compaction. */
export function retentionOf({ seconds }: Size): string {
  return `${Math.max(RETENTION_SECONDS_MIN, Math.round(seconds / 6))}s`;
}
