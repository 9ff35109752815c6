/** Keeps the reference of the Worker's settings equal to their table. `vitest -u` rewrites the page. */
import { expect, test } from "vitest";
import { VARIABLE_GROUPS, type Variable } from "../../../../worker/settings/variables.ts";

const HEAD = `# Worker settings

The settings of the edge and of a serverless store. Put them under \`[vars]\` in \`wrangler.toml\`, and set a secret with
\`wrangler secret put NAME\`. [Other runtimes](../edge/runtimes.md) take them from the environment. A list is separated by commas, and an
empty value counts as unset. An invalid value fails every request with the setting's name.

This page is generated from \`worker/settings/variables.ts\`.
`;

const BINDINGS = `## Bindings

| Binding | Meaning |
|---|---|
| \`PEER\` | the Durable Objects of class \`PeerObject\`, in which a serverless store runs |
| \`LEASE_HUB\` | [lease hubs](../edge/leases.md) |
| \`REPLICA\` | [replicas](../edge/replicas.md) |
| \`MEMBER_NETWORK\` | carries the requests to Node members [in a private network](../edge/deploy.md) |
| \`RATE_LIMITER\` | Cloudflare's rate limiter, which [limits each caller's requests](../operate/security.md) |
| \`QUORATE_BACKUP\` | the R2 bucket of the [continuous backup](../operate/backup.md) |
| \`QUORATE_BACKUP_EU\`, \`QUORATE_BACKUP_US\`, ... | the R2 bucket for [named stores in that jurisdiction](../operate/backup.md#jurisdictions), or a variable with the value \`off\` |
`;

function row({ name, usual, isSecret, flag, help }: Variable): string {
  const instead = flag === undefined ? "" : `. Node members have \`${flag}\` instead`;
  const shown = usual === undefined ? "" : `\`${usual}\``;
  return `| \`${name}\`${isSecret ? " (secret)" : ""} | ${shown} | ${help}${instead} |\n`;
}

test("the reference lists every variable with its default and help", async () => {
  const sections = Object.entries(VARIABLE_GROUPS).map(([title, variables]) => {
    const rows = Object.values(variables).map(row).join("");
    return `## ${title}\n\n| Setting | Default | Meaning |\n|---|---|---|\n${rows}`;
  });
  const page = [HEAD, ...sections, BINDINGS].join("\n");
  await expect(page).toMatchFileSnapshot("../../../../docs/reference/settings.md");
});
