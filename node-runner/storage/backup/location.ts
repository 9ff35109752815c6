/** Parses a backup's URL, and the variables that go with it. */
import { resolve } from "node:path";
import { BackupError } from "../../../shared/peer/backup/bucket.ts";
import type { Bucket } from "../../../shared/peer/backup/bucket.ts";
import { Cipher, EARLIER_KEYS_VARIABLE, KEY_VARIABLE } from "../../../shared/peer/backup/cipher.ts";
import { pathOfFileUrl } from "../../system/files/file-url.ts";
import { FileBucket } from "./file-bucket.ts";
import { S3Bucket } from "./s3-bucket.ts";
import type { S3Location } from "./s3-bucket.ts";
import { credentialSource } from "./s3-credentials.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export type BackupLocation =
  | { readonly kind: "file"; readonly directory: string }
  | ({ readonly kind: "s3" } & S3Location);

const EXPECTED = "s3://BUCKET/PREFIX or file:///PATH";

/** Throws `BackupError`. Its message doesn't repeat the URL, which may hold a secret by mistake. */
export function parseLocation(url: string, environment: Environment): BackupLocation {
  if (url.startsWith("file:")) return { kind: "file", directory: directoryOf(url) };
  const [, bucket, path = ""] = /^s3:\/\/([^/]*)(.*)$/s.exec(url) ?? [];
  if (bucket === undefined) throw new BackupError(`the URL must be ${EXPECTED}`);
  if (bucket.includes("@")) {
    throw new BackupError(
      "the URL must not hold credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
    );
  }
  if (!/^\w[\w.-]*$/.test(bucket) || /[?#]/.test(path)) {
    throw new BackupError(
      "the URL must be s3://BUCKET/PREFIX, without a host, port or query: set AWS_ENDPOINT_URL and AWS_REGION for those",
    );
  }
  const folders = path.split("/").filter((folder) => folder !== "");
  if (folders.some((folder) => /^\.\.?$|\p{Cc}/u.test(folder))) {
    throw new BackupError('the URL\'s prefix must not have ".", ".." or control characters');
  }
  const variable = (name: string): string | undefined => environment[name]?.trim() || undefined;
  const region = variable("AWS_REGION") ?? variable("AWS_DEFAULT_REGION") ?? "us-east-1";
  if (!/^[\w-]+$/.test(region)) {
    throw new BackupError(`AWS_REGION is "${region}": it must be a name such as eu-west-1`);
  }
  const endpoint = variable("AWS_ENDPOINT_URL_S3") ?? variable("AWS_ENDPOINT_URL");
  return {
    kind: "s3",
    bucketUrl: endpoint === undefined ? amazonUrl(bucket, region) : customUrl(bucket, endpoint),
    prefix: folders.map((folder) => `${folder}/`).join(""),
    region,
    credentials: credentialSource(variable, region),
  };
}

function directoryOf(url: string): string {
  try {
    return resolve(pathOfFileUrl(url));
  } catch (cause) {
    throw new BackupError((cause as URIError).message, { cause });
  }
}

function amazonUrl(bucket: string, region: string): string {
  const host = `s3.${region}.amazonaws.com${region.startsWith("cn-") ? ".cn" : ""}`;
  // Amazon's certificate covers only one more label.
  return /^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}` : `https://${host}/${bucket}`;
}

function customUrl(bucket: string, endpoint: string): string {
  if (!/^https?:\/\/[^@?#]+$/.test(endpoint) || !URL.canParse(endpoint)) {
    throw new BackupError(
      "AWS_ENDPOINT_URL must be a URL without credentials or query, such as https://s3.example.com",
    );
  }
  return `${endpoint.replace(/\/+$/, "")}/${bucket}`;
}

export function openBucket(location: BackupLocation): Bucket {
  return location.kind === "file" ? new FileBucket(location.directory) : new S3Bucket(location);
}

/** Returns undefined if no key is set. Throws `BackupError`. */
export function cipherFrom(environment: Environment): Cipher | undefined {
  const key = environment[KEY_VARIABLE];
  const earlier = environment[EARLIER_KEYS_VARIABLE];
  return key || earlier ? new Cipher(key || undefined, earlier) : undefined;
}
