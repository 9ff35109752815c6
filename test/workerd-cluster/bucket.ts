/** The bucket of a workerd cluster: SeaweedFS on loopback, behind a proxy that delays its traffic. */
import { startSeaweed } from "../support/backup/seaweed.ts";
import { TcpProxy } from "../support/processes/tcp-proxy.ts";

export const BUCKET_NAME = "objects";

/** A durable write takes two calls of the bucket in a row, and each passes the proxy twice. */
const PASSES_PER_WRITE = 4;

export interface Bucket {
  /** With an endpoint and keys, workerd looks for credentials nowhere else. */
  readonly variables: Readonly<
    Record<`AWS_${"ENDPOINT_URL" | "REGION" | "ACCESS_KEY_ID" | "SECRET_ACCESS_KEY"}`, string>
  >;
  /** Adds this much to every durable write from now on. */
  delayWrites(milliseconds: number): void;
  stop(): Promise<void>;
}

export async function startBucket(): Promise<Bucket> {
  const seaweed = await startSeaweed(BUCKET_NAME);
  const { AWS_ENDPOINT_URL_S3, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY } =
    seaweed.variables;
  const proxy = await TcpProxy.start(new URL(AWS_ENDPOINT_URL_S3).host);
  const AWS_ENDPOINT_URL = `http://127.0.0.1:${proxy.port}`;
  return {
    variables: { AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY },
    delayWrites(milliseconds) {
      proxy.delayMilliseconds = milliseconds / PASSES_PER_WRITE;
    },
    async stop() {
      await proxy.stop();
      await seaweed.stop();
    },
  };
}
