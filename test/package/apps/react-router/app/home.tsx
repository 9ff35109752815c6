import { env } from "cloudflare:workers";
import { Shop } from "../lib/shop";
import { visit } from "../lib/visit";
import type { Route } from "./+types/home";

export function loader({ request }: Route.LoaderArgs) {
  const cookies = request.headers.get("cookie") ?? "";
  return visit(env, /(?:^|; )session=([^;]+)/.exec(cookies)?.[1]);
}

export default function Home({ loaderData }: Route.ComponentProps) {
  return <Shop data={loaderData} />;
}
