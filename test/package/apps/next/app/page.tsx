import { getCloudflareContext } from "@opennextjs/cloudflare";
import { cookies } from "next/headers";
import { connection } from "next/server";
import { Suspense } from "react";
import { Shop } from "../lib/shop";
import { visit } from "../lib/visit";

export default function Page() {
  return (
    <Suspense fallback="Loading">
      <Visit />
    </Suspense>
  );
}

async function Visit() {
  await connection(); // What follows runs for each request, and never in the build.
  const session = (await cookies()).get("session");
  const { env } = await getCloudflareContext({ async: true });
  return <Shop data={await visit(env as Env, session?.value)} />;
}
