import { initOpenNextCloudflareForDev } from "@opennextjs/cloudflare";
import type { NextConfig } from "next";

initOpenNextCloudflareForDev();

export default { cacheComponents: true, partialPrefetching: true } satisfies NextConfig;
