/**
 * Tests that the Worker which `wrangler deploy` would publish builds offline, and fits Cloudflare's
 * limits.
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import { unstable_readConfig as readConfig } from "wrangler";
import { makeTempDir, removeTempDir } from "../../support/processes/temp-dir.ts";

const ROOT = join(import.meta.dirname, "..", "..", "..");
/** A free plan's Worker, compressed. */
const BUNDLE_BYTES_MAX = 3 * 1024 * 1024;

test.each([
  ["the edge", ["--env="]],
  ["a serverless store", ["--env", "serverless"]],
  ["a member beside Node peers", ["--env", "member"]],
])(
  "wrangler deploy --dry-run of %s: no warning, no eval, nothing of Node but its hash",
  async (_, flags) => {
    const out = makeTempDir("deploy");
    try {
      const wrangler = join(ROOT, "node_modules", "wrangler", "bin", "wrangler.js");
      const { stdout, stderr } = await promisify(execFile)(
        process.execPath,
        [wrangler, "deploy", "--dry-run", "--outdir", out, ...flags],
        { cwd: ROOT, env: { ...process.env, WRANGLER_SEND_METRICS: "false", CI: "true" } },
      );
      expect(stdout + stderr).not.toContain("WARNING");
      expect(stdout).toContain("LEASE_HUB");
      expect(stdout).toContain("--dry-run: exiting now");
      const bundle = readFileSync(join(out, "index.js"), "utf8");
      expect(gzipSync(bundle).length).toBeLessThan(BUNDLE_BYTES_MAX);
      expect(bundle).not.toMatch(/\beval\(/);
      // The member in a Durable Object hashes with `node:crypto`, which `nodejs_compat` offers.
      const ofNode = [...bundle.matchAll(/from\s*"(node:[^"]+)"/g)].map(([, name]) => name);
      expect(ofNode.filter((name) => name !== "node:crypto")).toEqual([]);
    } finally {
      removeTempDir(out);
    }
  },
);

test.each([undefined, "serverless", "member"])(
  "a deployment is whole at once, and sockets have the highest limits (environment %s)",
  (env) => {
    const { limits, durable_objects: objects } = readConfig({
      config: join(ROOT, "wrangler.toml"),
      ...(env === undefined ? {} : { env }),
    });
    // These are the most that Cloudflare gives.
    expect(limits).toEqual({ cpu_ms: 300_000, subrequests: 10_000_000 });
    expect(objects).toMatchObject({ code_update_strategy: { mode: "immediate" } });
  },
);

test.each([undefined, "serverless", "member"])(
  "invocation logs, which would record keys and tokens, are off (environment %s)",
  (env) => {
    const { observability } = readConfig({
      config: join(ROOT, "wrangler.toml"),
      ...(env === undefined ? {} : { env }),
    });
    expect(observability?.logs).toMatchObject({ enabled: true, invocation_logs: false });
  },
);
