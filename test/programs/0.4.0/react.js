/** A page with a list of notes and an editor. */
import { Window } from "happy-dom";
import { defineFunction, defineFunctions, functionsOf } from "quorate/client";
import { useLive, useQuery } from "quorate/react";
import { startTestCluster } from "quorate/testing";
import { createElement, useState } from "react";
import { Wrong, show, until } from "./kit.js";

const window = new Window();
Object.assign(globalThis, { window, document: window.document });
const { createRoot } = await import("react-dom/client");

const note = defineFunction({ readOnly: true, run: (tx, id) => tx.get(`notes/${String(id)}`) });
const cluster = await startTestCluster({ functions: defineFunctions({ note }) });
const store = cluster.connect();
await store.putMany(Object.entries({ "notes/a": "apples", "notes/b": "bread" }));

function List() {
  return [...useLive(store, "notes/").entries.keys()].join();
}

function Editor({ id, initial }) {
  const [text] = useState(initial);
  return `${id}: ${text}`;
}

function Note({ id }) {
  const { value } = useQuery(functionsOf(store).note, id);
  return value === undefined ? "Loading" : createElement(Editor, { key: id, id, initial: value });
}

const page = window.document.createElement("div");
const root = createRoot(page);
async function open(component, props, start) {
  root.render(createElement(component, props));
  await until(() => page.textContent.startsWith(start));
  return page.textContent;
}

await show("the list", () => open(List, {}, "notes/"));
await show("the editor after a switch", async () => {
  await open(Note, { id: "a" }, "a:");
  const text = await open(Note, { id: "b" }, "b:");
  if (text !== "b: bread") throw new Wrong(`the editor would save ${text}`);
  return text;
});
root.unmount();
await cluster.stop();
