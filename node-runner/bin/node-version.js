/** Refuses a Node that is too old. Such a Node must be able to load this file, so it uses no recent syntax or API. */

/** `engines.node` of `package.json` says the same. */
const NODE_MAJOR_MIN = 26;

export const nodeMajor = Number.parseInt(process.versions.node);

/** Exits on an older Node, with a message that says what to install. */
export function requireSupportedNode() {
  if (nodeMajor >= NODE_MAJOR_MIN) return;
  process.stderr.write(
    `quorate: this needs Node ${NODE_MAJOR_MIN} or newer, but ${process.execPath} is ${process.versions.node}.\n` +
      `Install Node ${NODE_MAJOR_MIN} with your package manager or from https://nodejs.org, and try again.\n`,
  );
  // npm's scripts and `npx` prefer a project's own Node to the machine's.
  if (process.execPath.includes("node_modules")) {
    process.stderr.write(
      "Also remove the Node in node_modules, which hides yours: run `npm uninstall node`, or `npm ci` in a clone of Quorate.\n",
    );
  }
  process.exit(1);
}
