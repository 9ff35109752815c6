/**
 * Finds wrappers that drop a field. An optional field that is absent usually turns a feature off, and
 * the compiler is silent about it. So an object or class that forwards members of an interface to
 * another implementation must name all of them. `Required<...>` makes the compiler say so at once.
 *
 * @module-tag slow
 */
import { writeFileSync } from "node:fs";
import { join, relative } from "node:path";
import * as ast from "typescript/ast";
import { API, type Checker, type Type } from "typescript/sync";
import { expect, onTestFinished, test } from "vitest";
import { makeTempDir, removeTempDir } from "../support/processes/temp-dir.ts";

/** A single forwarded member is usually a coincidence of names. */
const FORWARDED_MIN = 2;

const ENGINE_FIELDS = "touchedBytes, sizeOf, hint";

/** The fields that a file's wrapper leaves out on purpose. */
const LEFT_OUT: Readonly<Record<string, string>> = {
  // These describe the live engine, and are read only from the backend itself.
  "shared/mvcc/pinned-work.ts": ENGINE_FIELDS,
  "shared/mvcc/step-meter.ts": ENGINE_FIELDS,
  "worker/sql/sql-backend.ts": "touchedBytes, sizeOf",
  // These views are only exported as snapshots.
  "shared/peer/service/maintenance/bounded-pin.ts": `remnants, ${ENGINE_FIELDS}`,
  "node-runner/storage/salvage/salvage.ts": `remnants, ${ENGINE_FIELDS}`,
  // A window is in memory, so it meets no damage.
  "shared/replica/catch-ups.ts": "damaged",
  // Only a voter hibernates with open watches.
  "shared/replica/replica.ts": "save, restore",
  "shared/replica/window-replica.ts": "save, restore",
  // Only links have these, and only gRPC's sinks are merged.
  "shared/peer/service/watch/merging-sink.ts": "joinRevision, roomBytes",
  // Only watches use these, and they don't pass this guard.
  "shared/peer/proto/stream-guard.ts": "sendRow, isCrowded",
  // On Node, the gateway relies on the backpressure of its own response, in every version of HTTP.
  "node-runner/network/http2/http2-exchange.ts": "isCrowded",
  // Only the edge's `HeldWatches` has this, and nothing wraps that.
  "shared/transport/ordered-caller.ts": "discarded",
  "shared/sdk/replica/near-caller.ts": "discarded",
  // A copy's feed has its own lifetime and timeouts, and must pass the app's writes.
  "shared/sdk/replica/member-source.ts": "inTurn, timeoutMilliseconds, closed, discarded",
  // An upstream opens its link only for watches, and `HeldWatches` wraps only an upstream.
  "worker/upstream/upstream.ts": "timeoutMilliseconds, closed",
  "worker/api/watch/held-watches.ts": "inTurn, timeoutMilliseconds, closed",
  // Its copies are its own, and it closes the original store, which runs its own callback.
  "shared/sdk/replica/near-store.ts": "sharedLanes, onClose",
  // A local stream holds one watch.
  "shared/sdk/replica/local-copy.ts": "create, cancel",
  // The original codec has validated the value.
  "shared/sdk/client/jobs/job-queue.ts": "schema",
  // An applied write has no reason for a refusal, and waits for no other.
  "shared/sdk/replica/outbox/outbox.ts": "reason, after",
};

/** An object without code of its own is a record, which may select its fields. */
function hasCode(member: ast.Node): boolean {
  if (ast.isPropertyAssignment(member)) return ast.isArrowFunction(member.initializer);
  return ast.isMethodDeclaration(member) || ast.isGetAccessorDeclaration(member);
}

function visit(node: ast.Node, take: (node: ast.Node) => void): void {
  take(node);
  node.forEachChild((child) => visit(child, take));
}

function nameOf(member: ast.Node): string | undefined {
  const { name } = member as { name?: ast.Node };
  return name !== undefined && ast.isIdentifier(name) ? name.text : undefined;
}

/** Returns each `inner` of which several members read their own name, as in `put: inner.put`. */
function forwardedTo(members: readonly ast.Node[]): ast.Node[] {
  const found = new Map<string, { inner: ast.Node; names: Set<string> }>();
  for (const member of members) {
    const name = nameOf(member);
    visit(member, (node) => {
      if (!ast.isPropertyAccessExpression(node) || node.name.text !== name) return;
      const text = node.expression.getText();
      // A proxy forwards the traps that its handler lacks.
      if (text === "Reflect") return;
      const names = found.get(text)?.names ?? new Set();
      found.set(text, { inner: node.expression, names: names.add(name) });
    });
  }
  return [...found.values()]
    .filter(({ names }) => names.size >= FORWARDED_MIN)
    .map(({ inner }) => inner);
}

/** Returns the fields that the wrapper's interface and the wrapped object have, and the wrapper lacks. */
function droppedBy(node: ast.Node, checker: Checker): string[] {
  const isLiteral = ast.isObjectLiteralExpression(node);
  if (!isLiteral && !ast.isClassDeclaration(node)) return [];
  if (isLiteral && !node.properties.some(hasCode)) return [];
  const fieldsOf = (type: Type | undefined): string[] => {
    const present = type && checker.getNonNullableType(type);
    return present ? checker.getPropertiesOfType(present).map(({ name }) => name) : [];
  };
  const fieldsAt = (at: ast.Node): string[] => fieldsOf(checker.getTypeAtLocation(at));
  const inner = forwardedTo(isLiteral ? node.properties : node.members).flatMap(fieldsAt);
  if (inner.length === 0) return [];
  const declared = isLiteral
    ? fieldsOf(checker.getContextualType(node))
    : [...(node.heritageClauses ?? [])].flatMap(({ types }) => [...types].flatMap(fieldsAt));
  const own = fieldsAt(node);
  return declared.filter((name) => inner.includes(name) && !own.includes(name));
}

function droppedFields(root: string): string[] {
  const path = join(root, "tsconfig.json");
  const compiler = new API();
  onTestFinished(() => compiler.close());
  const project = compiler.createSnapshot({ openProjects: [path] }).getConfiguredProject(path);
  if (project === undefined) throw new Error(`the compiler can't open ${path}`);
  const found: string[] = [];
  for (const file of project.program.getSourceFileNames()) {
    const source = file.includes("/node_modules/")
      ? undefined
      : project.program.getSourceFile(file);
    if (source === undefined) continue;
    visit(source, (node) => {
      const dropped = droppedBy(node, project.checker);
      if (dropped.length === 0) return;
      found.push(`${relative(root, file).replaceAll("\\", "/")} drops ${dropped.join(", ")}`);
    });
  }
  return found.sort();
}

test("no wrapper in the sources drops a field without a reason", { timeout: 180_000 }, () => {
  const known = Object.entries(LEFT_OUT).map(([file, fields]) => `${file} drops ${fields}`);
  expect(droppedFields(join(import.meta.dirname, "..", ".."))).toEqual(known.sort());
});

test("the search finds an object and a class that drop one, and passes those that name it", () => {
  const root = makeTempDir("forwarding");
  onTestFinished(() => removeTempDir(root));
  const lines = [
    "interface Sink { send(): void; end(): void; flush?(): void }",
    "declare const inner: Sink;",
    "const a: Sink = { send: () => inner.send(), end: () => inner.end() };",
    "class B implements Sink { send() { inner.send(); } end() { inner.end(); } }",
    "const c: Sink = { send: () => inner.send(), end: inner.end, flush: undefined };",
    "const d: Sink = { ...inner, send: () => inner.send(), end: inner.end };",
  ];
  writeFileSync(join(root, "tsconfig.json"), "{}");
  writeFileSync(join(root, "sinks.ts"), lines.join("\n"));
  expect(droppedFields(root)).toEqual(["sinks.ts drops flush", "sinks.ts drops flush"]);
});
