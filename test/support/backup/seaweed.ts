/** Starts SeaweedFS (`weed`) as an S3 server on loopback, with one user and one bucket. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { AwsClient } from "aws4fetch";
import { Child } from "../processes/child.ts";
import { eventually } from "../processes/eventually.ts";
import { freePorts } from "../processes/ports.ts";
import { makeTempDir, removeTempDir } from "../processes/temp-dir.ts";
import { findTool } from "../processes/tools.ts";
import { s3Variables } from "./commands.ts";

export async function startSeaweed(bucket: string) {
  const directory = makeTempDir("seaweed");
  const names = ["s3", "master", "volume", "filer"].flatMap((part) => [
    `${part}.port`,
    `${part}.port.grpc`,
  ]);
  const ports = await freePorts(names.length);
  const endpoint = `http://127.0.0.1:${ports[0]}`;
  const variables = s3Variables(endpoint);
  const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = variables;
  const user = { name: "tester", credentials: [{ accessKey, secretKey }], actions: ["Admin"] };
  writeFileSync(join(directory, "s3.json"), JSON.stringify({ identities: [user] }));
  const child = await Child.start({
    command: findTool("weed") ?? "weed",
    args: [
      `-logdir=${directory}`,
      "server",
      "-s3",
      `-dir=${directory}`,
      `-s3.config=${join(directory, "s3.json")}`,
      "-ip=127.0.0.1",
      "-ip.bind=127.0.0.1",
      "-s3.ip.bind=127.0.0.1",
      "-s3.port.iceberg=0",
      "-master.telemetry=false",
      "-master.volumeSizeLimitMB=64",
      "-volume.minFreeSpace=0",
      ...names.map((name, place) => `-${name}=${ports[place]}`),
    ],
    env: {},
    cwd: directory,
  });
  const stop = async (): Promise<void> => {
    // A graceful shutdown waits for many seconds.
    child.kill("SIGKILL");
    await child.ended();
    removeTempDir(directory);
  };
  const client = new AwsClient({
    accessKeyId: accessKey,
    secretAccessKey: secretKey,
    service: "s3",
    retries: 0,
  });
  const put = async (path: string, statuses: readonly number[]): Promise<void> => {
    const response = await client.fetch(`${endpoint}/${path}`, { method: "PUT", body: "" });
    await response.arrayBuffer();
    if (!statuses.includes(response.status)) throw new Error(`HTTP ${response.status}`);
  };
  try {
    await eventually("the bucket exists", () => put(bucket, [200, 409]));
    await eventually("the bucket takes writes", () => put(`${bucket}/ready`, [200]));
  } catch (cause) {
    await stop();
    throw new Error(`SeaweedFS didn't start: ${child.log.slice(-2000)}`, { cause });
  }
  return { variables, stop };
}
