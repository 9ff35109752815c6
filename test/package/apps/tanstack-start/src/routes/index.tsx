import { createFileRoute } from "@tanstack/react-router";
import { createServerFn } from "@tanstack/react-start";
import { getCookie } from "@tanstack/react-start/server";
import { env } from "cloudflare:workers";
import { Shop } from "../../lib/shop";
import { visit } from "../../lib/visit";

const load = createServerFn().handler(() => visit(env, getCookie("session")));

export const Route = createFileRoute("/")({ loader: () => load(), component: Page });

function Page() {
  return <Shop data={Route.useLoaderData()} />;
}
