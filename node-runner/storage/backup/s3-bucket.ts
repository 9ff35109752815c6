/** A `Bucket` at any S3-compatible service. It needs four actions: put, get, list and delete objects. */
import { createHash, getFips } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { AwsV4Signer } from "aws4fetch";
import { EMPTY, textOf } from "../../../shared/base/bytes.ts";
import type { Bytes } from "../../../shared/base/bytes.ts";
import { messageOf } from "../../../shared/base/message-of.ts";
import { doubledDelay } from "../../../shared/base/time/backoff.ts";
import { BackupError } from "../../../shared/peer/backup/bucket.ts";
import type { Bucket, ListRange, Page } from "../../../shared/peer/backup/bucket.ts";
import type { CredentialSource } from "./s3-credentials.ts";

export interface S3Location {
  /** The bucket's URL, without a slash at its end. */
  readonly bucketUrl: string;
  /** Empty, or ending with `/`. */
  readonly prefix: string;
  readonly region: string;
  readonly credentials: CredentialSource;
}

/** S3's own maximum. */
const PAGE_OBJECTS = 1000;
const DELETES_AT_ONCE = 10;
/** S3 expects clients to retry its 500 and 503. A put isn't retried here, since no name is written twice. */
const ATTEMPTS = 4;
const RETRY_MILLISECONDS = 100;
/** The deadline of an attempt, unless the caller has its own. */
const ATTEMPT_MILLISECONDS = 60_000;
const ERROR_CHARACTERS_MAX = 300;
/** Each day and each renewal of the credentials brings a new signing key. */
const SIGNING_KEYS_MAX = 16;

interface S3Request {
  readonly method: "GET" | "PUT" | "DELETE";
  /** The object's name; absent for a listing. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly body?: Bytes;
  readonly signal: AbortSignal | undefined;
}

interface S3Response {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Bytes;
}

export class S3Bucket implements Bucket {
  readonly #location: S3Location;
  readonly #pageObjects: number;
  readonly #signingKeys = new Map<string, ArrayBuffer>();

  constructor(location: S3Location, pageObjects = PAGE_OBJECTS) {
    this.#location = location;
    this.#pageObjects = pageObjects;
  }

  async put(name: string, body: Bytes, signal?: AbortSignal): Promise<void> {
    await this.#send({ method: "PUT", name, body, signal });
  }

  async get(name: string, signal?: AbortSignal): Promise<Bytes | undefined> {
    const { status, body } = await this.#send({ method: "GET", name, signal });
    return status === 404 ? undefined : body;
  }

  async list({ folder, after }: ListRange, signal?: AbortSignal): Promise<Page> {
    const { prefix, bucketUrl } = this.#location;
    const query = {
      "list-type": "2",
      prefix: prefix + folder,
      "max-keys": String(this.#pageObjects),
      "start-after": after === undefined ? undefined : prefix + after,
    };
    // A page may be empty although more follow, as after many deletes in a bucket with versions.
    for (let token: string | undefined; ;) {
      const request = { query: { ...query, "continuation-token": token }, signal };
      const xml = textOf((await this.#send({ method: "GET", ...request })).body);
      if (!xml.includes("<ListBucketResult")) {
        throw new BackupError(`${bucketUrl} doesn't list objects as S3 does: check the endpoint`);
      }
      const objects = [...xml.matchAll(/<Contents>(.*?)<\/Contents>/gs)].map(([, item = ""]) => ({
        name: (element(item, "Key") ?? "").slice(prefix.length),
        bytes: Number(element(item, "Size") ?? 0),
      }));
      const hasMore = element(xml, "IsTruncated") === "true";
      const next = element(xml, "NextContinuationToken");
      if (objects.length > 0 || !hasMore || next === undefined || next === token) {
        return { objects, hasMore };
      }
      token = next;
    }
  }

  async delete(names: readonly string[], signal?: AbortSignal): Promise<void> {
    for (let start = 0; start < names.length; start += DELETES_AT_ONCE) {
      const some = names.slice(start, start + DELETES_AT_ONCE);
      await Promise.all(some.map((name) => this.#send({ method: "DELETE", name, signal })));
    }
  }

  /** Returns a success, or the 404 of a missing object. Throws `BackupError`. */
  async #send(request: S3Request): Promise<S3Response> {
    const { method, name, signal } = request;
    const { bucketUrl } = this.#location;
    const action = name === undefined ? "list" : `${method.toLowerCase()} ${name} in`;
    for (let attempt = 1; ; attempt += 1) {
      const response = await this.#attempt(request).catch(networkProblem);
      const isSent = typeof response !== "string";
      if (isSent && isExpected(request, response)) return response;
      const isPassing = !isSent || response.status >= 500 || response.status === 429;
      if (!isPassing || method === "PUT" || attempt === ATTEMPTS || signal?.aborted === true) {
        throw new BackupError(
          `can't ${action} ${bucketUrl}: ${isSent ? refusal(response) : response}`,
        );
      }
      await sleep(doubledDelay(attempt, { first: RETRY_MILLISECONDS }));
    }
  }

  async #attempt({ method, name, query = {}, body, signal }: S3Request): Promise<S3Response> {
    const { bucketUrl, prefix, region } = this.#location;
    const { sessionToken, ...keys } = await this.#location.credentials();
    if (this.#signingKeys.size > SIGNING_KEYS_MAX) this.#signingKeys.clear();
    const path = name === undefined ? "" : (prefix + name).split("/").map(encode).join("/");
    const pairs = Object.entries(query).flatMap(([key, value]) =>
      value === undefined ? [] : [`${key}=${encode(value)}`],
    );
    const url = `${bucketUrl}/${path}${pairs.length === 0 ? "" : `?${pairs.join("&")}`}`;
    const content = (body ?? EMPTY) as Uint8Array<ArrayBuffer>;
    // With the hash in the signature, the service refuses a body that was damaged on its way.
    const hash = Buffer.from(await crypto.subtle.digest("SHA-256", content));
    const { headers } = await new AwsV4Signer({
      ...keys,
      region,
      ...(sessionToken !== undefined && { sessionToken }),
      service: "s3",
      cache: this.#signingKeys,
      method,
      url,
      headers: {
        "x-amz-content-sha256": hash.toString("hex"),
        ...(body !== undefined && checksumHeaders(body, hash)),
      },
    }).sign();
    const response = await fetch(url, {
      method,
      headers,
      body: body === undefined ? null : content,
      // The signature is valid for one host only.
      redirect: "manual",
      signal: signal ?? AbortSignal.timeout(ATTEMPT_MILLISECONDS),
    });
    const received = new Uint8Array(await response.arrayBuffer());
    return { status: response.status, headers: response.headers, body: received };
  }
}

/**
 * A bucket with Object Lock refuses a put without one of these checksums. Every S3-compatible service knows
 * Content-MD5, but Node has no MD5 in FIPS mode.
 */
function checksumHeaders(body: Bytes, sha256: Buffer): Record<string, string> {
  if (getFips() === 0) return { "content-md5": createHash("md5").update(body).digest("base64") };
  return {
    "x-amz-sdk-checksum-algorithm": "SHA256",
    "x-amz-checksum-sha256": sha256.toString("base64"),
  };
}

/** Encodes all but RFC 3986's unreserved characters, as the signature does. */
function encode(text: string): string {
  return encodeURIComponent(text).replaceAll(
    /[!'()*]/g,
    (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}

function isExpected({ method, name }: S3Request, { status, body }: S3Response): boolean {
  if (status >= 200 && status < 300) return true;
  const mayBeMissing = name !== undefined && method !== "PUT";
  return status === 404 && mayBeMissing && element(textOf(body), "Code") !== "NoSuchBucket";
}

function networkProblem(error: unknown): string {
  // fetch says only "fetch failed", and has the reason as the cause.
  const { cause } = error as { readonly cause?: { readonly code?: string } };
  return messageOf(cause ?? error) || (cause?.code ?? "the connection failed");
}

const CREDENTIALS_ADVICE = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
const ADVICE: Readonly<Record<string, string>> = {
  NoSuchBucket: "create the bucket, or correct the URL",
  InvalidAccessKeyId: CREDENTIALS_ADVICE,
  SignatureDoesNotMatch: CREDENTIALS_ADVICE,
  ExpiredToken: "AWS_SESSION_TOKEN is read only at the start: use a role, which is renewed",
  AccessDenied: "the credentials must allow to put, get, list and delete objects",
  RequestTimeTooSkewed: "set this machine's clock",
};

function refusal({ status, headers, body }: S3Response): string {
  const xml = textOf(body);
  const code = element(xml, "Code") ?? "";
  const region = status === 301 || status === 400 ? headers.get("x-amz-bucket-region") : null;
  const advice = region === null ? ADVICE[code] : `set AWS_REGION=${region}`;
  const text = [`HTTP ${status}`, code, element(xml, "Message")].filter(Boolean).join(", ");
  const printable = text.slice(0, ERROR_CHARACTERS_MAX).replaceAll(/\p{Cc}/gu, " ");
  return typeof advice === "string" ? `${printable} (${advice})` : printable;
}

const ENTITIES: Readonly<Record<string, string>> = {
  amp: "&",
  lt: "<",
  gt: ">",
  quot: '"',
  apos: "'",
};

/** Returns the text of the first element with this name. S3's responses need no more of XML. */
function element(xml: string, name: string): string | undefined {
  const [, text] = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml) ?? [];
  return text?.replaceAll(
    /&(?:#(x[\da-f]+|\d+)|([a-z]+));/gi,
    (whole, code?: string, word?: string) =>
      code === undefined
        ? (ENTITIES[word ?? ""] ?? whole)
        : String.fromCodePoint(Number(`0${code}`)),
  );
}
