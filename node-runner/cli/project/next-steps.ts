/** Says what to do after `quorate init`, in the commands of the project's own tools. */
import { shellWord } from "../../system/shell-word.ts";
import type { BesideApp, InApp, InitPlan } from "./init-plan.ts";
import { MANIFEST, scriptOf } from "./manifest.ts";
import { environmentsIn } from "./wrangler-config.ts";

/** False stands for a line that doesn't apply. */
type Lines = readonly (string | false)[];

/** `folder` is the project's folder as the user named it. */
export function nextSteps(
  plan: InitPlan,
  folder: string | undefined,
  hasBackup: boolean,
): string[] {
  const { draft, manager, store } = plan;
  const { exec } = manager;
  const mustInstall = draft.changes.some(({ name }) => name === MANIFEST || name.endsWith(".yaml"));
  const scripts = JSON.stringify(draft.data(MANIFEST)["scripts"]);
  const hasTypes = draft.has("worker-configuration.d.ts") || scripts.includes("wrangler types");
  const page = store.kind === "in-app" ? "own-worker" : "frameworks";
  return [
    "Next:",
    folder !== undefined && folder !== "." && `  cd ${shellWord(folder)}`,
    mustInstall && `  ${manager.name} install`,
    hasTypes && `  ${exec} wrangler types`,
    store.testCommand !== undefined && `  ${exec} ${store.testCommand}`,
    ...(store.kind === "in-app" ? inApp({ ...plan, store }) : besideApp({ ...plan, store })),
    "",
    hasBackup
      ? `Create each bucket before you deploy: ${exec} wrangler r2 bucket create NAME`
      : `For continuous backups to R2: ${exec} quorate init --backup-bucket=NAME`,
    `The manual: node_modules/quorate/docs/serverless/${page}.md`,
  ].filter((line) => typeof line === "string");
}

function inApp(plan: InitPlan<InApp>): Lines {
  const { draft, manager, store } = plan;
  const { name, exec } = manager;
  const isVite = store.bundler === "vite";
  // A script is named only if it runs or deploys the Worker.
  const hasDev = isVite || scriptOf(draft, "dev")?.includes("wrangler") === true;
  const deploy = scriptOf(draft, "deploy") ?? "";
  const hasDeploy = deploy.includes("wrangler") && (!isVite || deploy.includes("build"));
  const build = isVite ? `${name} run build && ` : "";
  return [
    hasDev ? `  ${name} run dev` : `  ${exec} wrangler dev`,
    hasDeploy ? `  ${name} run deploy` : `  ${build}${exec} wrangler deploy`,
    "",
    store.isNewWorker
      ? "The console is at /store/console. Once deployed, the Worker needs secrets of its own:"
      : 'In your Worker: import { openStore } from "quorate/edge", and call openStore(env).\n' +
        "If you also serve the HTTP API, the deployed Worker needs secrets of its own:",
    `  ${exec} wrangler secret put QUORATE_SECRET`,
    `  ${exec} quorate token keygen | ${exec} wrangler secret put QUORATE_JWT_KEYS`,
    forEnvironments(plan),
    isVite &&
      forEnvironments(plan) !== false &&
      "Vite takes the environment from CLOUDFLARE_ENV, when it runs and when it builds.",
    draft.data(store.config)["previews"] !== undefined &&
      `For previews, the command is \`${exec} wrangler preview base-config secret put\`.`,
  ];
}

function besideApp(plan: InitPlan<BesideApp>): Lines {
  const { name, exec } = plan.manager;
  const { config, access, appConfig } = plan.store;
  if (access === "objects") return besideWorker(plan);
  const target = appConfig === undefined ? "edge: env.QUORATE_URL" : "fetcher: env.STORE";
  const isPages = appConfig !== undefined && "pages_build_output_dir" in plan.draft.data(appConfig);
  return [
    `  ${name} run store:dev    # in a terminal of its own`,
    `  ${name} run dev`,
    "",
    "The store is a Worker of its own, with its console at /console. In your server code:",
    '  import { connect } from "quorate/client";',
    `  const store = connect({ ${target}, token: env.QUORATE_SECRET, transport: "post" });`,
    "",
    "Deploy the store before the app, and give both the same secret:",
    `  ${name} run store:deploy`,
    `  ${exec} wrangler secret put QUORATE_SECRET --config ${config}`,
    appConfig === undefined
      ? "Set QUORATE_SECRET and QUORATE_URL at your app's host."
      : `  ${exec} wrangler ${isPages ? "pages " : ""}secret put QUORATE_SECRET`,
    forEnvironments(plan),
  ];
}

function besideWorker(plan: InitPlan<BesideApp>): Lines {
  const { name, exec } = plan.manager;
  return [
    `  ${name} run store:dev    # first, in a terminal of its own`,
    scriptOf(plan.draft, "dev") === undefined ? `  ${exec} wrangler dev` : `  ${name} run dev`,
    "",
    "The store is a Worker of its own, with its console at /console.",
    'In your Worker: import { openStore } from "quorate/edge", and call openStore(env).',
    "",
    "Deploy the store before the app. Its HTTP API and its console need a secret:",
    `  ${name} run store:deploy`,
    `  ${exec} wrangler secret put QUORATE_SECRET --config ${plan.store.config}`,
    forEnvironments(plan),
  ];
}

function forEnvironments({ draft, store }: InitPlan): string | false {
  const flags = environmentsIn(draft, store.config).map((name) => `--env ${shellWord(name)}`);
  return flags.length > 0 && `Repeat that with ${flags.join(" and with ")}.`;
}
