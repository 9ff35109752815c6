/** A server signs tokens for its pages. */
import { signToken } from "quorate/token";
import { show } from "./kit.js";

const keys = [{ kty: "oct", alg: "HS256", k: "A".repeat(43) }];
const settings = { QUORATE_JWT_KEYS: JSON.stringify({ keys }) };

await show("a token's header and claims", async () => {
  const token = await signToken(settings, { subject: "ada", read: ["app/"], ttl: 600 });
  const [header, { iat, exp, ...claims }] = token
    .split(".", 2)
    .map((part) => JSON.parse(Buffer.from(part, "base64url").toString()));
  return { header, claims, minutes: Math.round((exp - iat) / 60) };
});
