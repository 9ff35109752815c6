// This page reads no cookie, so only `connection` keeps the store's value out of the build.
import { getCloudflareContext } from "@opennextjs/cloudflare";
import { connection } from "next/server";
import { connect } from "quorate/client";
import { Suspense } from "react";

export default function Page() {
  return (
    <Suspense>
      <Banner />
    </Suspense>
  );
}

async function Banner() {
  await connection();
  const env = (await getCloudflareContext({ async: true })).env as Env;
  const store = connect({ fetcher: env.STORE, token: env.QUORATE_SECRET, transport: "post" });
  return <h1>{(await store.get("public/banner"))?.value}</h1>;
}
