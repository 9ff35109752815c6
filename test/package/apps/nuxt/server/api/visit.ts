import { visit } from "../../lib/visit";

export default defineEventHandler((event) =>
  visit(event.context.cloudflare.env, getCookie(event, "session")),
);
