import { getCloudflareContext } from "@opennextjs/cloudflare";
import { cookies } from "next/headers";
import { Shop } from "../lib/shop";
import { visit } from "../lib/visit";

export default async function Page() {
  const session = (await cookies()).get("session");
  const { env } = await getCloudflareContext({ async: true });
  return <Shop data={await visit(env as Env, session?.value)} />;
}
