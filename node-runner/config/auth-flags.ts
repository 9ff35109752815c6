/** The flags of authentication. */
import { flag, type Flag } from "./flag.ts";

export const AUTH_FLAGS: readonly Flag[] = [
  flag(
    "auth-token",
    "text",
    "simple",
    "Auth token type: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m.",
  ),
  flag(
    "require-secret",
    "boolean",
    "false",
    "Demands QUORATE_SECRET on gRPC and the JSON gateway too, until users are enabled.",
  ),
  flag("auth-token-ttl", "integer", "300", "Seconds after which an unused simple token expires."),
  flag("bcrypt-cost", "integer", "10", "bcrypt cost for new passwords: 4 to 31."),
];
