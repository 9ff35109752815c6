import { env } from "cloudflare:workers";
import { visit } from "../../lib/visit";
import type { PageServerLoad } from "./$types";

export const load: PageServerLoad = ({ cookies }) => visit(env, cookies.get("session"));
