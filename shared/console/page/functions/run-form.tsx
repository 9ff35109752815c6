/** The form that calls one of the app's functions, with the signed-in user's credentials. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { messageOf } from "../../../base/message-of.ts";
import { FunctionError, functionsOf } from "../../../sdk/client/index.ts";
import type { FunctionTx } from "../../../sdk/client/index.ts";
import { problemText } from "../session/session.ts";
import type { Store } from "../store.ts";
import { Card, Problem } from "../ui/elements.tsx";
import { Dates } from "../values/dates.tsx";

/** This is the longest that a store lets a call take, which a migration may need. */
const CALL = { timeoutMilliseconds: 60_000 };
const EXAMPLE = '["ada", 7]';

interface AnyFunctions {
  readonly definitions: Record<string, (tx: FunctionTx, ...args: unknown[]) => unknown>;
}

type RunState =
  | { readonly kind: "idle" | "running" }
  | { readonly kind: "returned"; readonly json: string | undefined }
  | { readonly kind: "failed"; readonly text: string };

interface RunFormProps {
  readonly store: Store;
  readonly name: string;
  readonly readOnly: boolean;
  readonly onEnd: () => void;
}

export function RunForm({ store, name, readOnly, onEnd }: RunFormProps): JSX.Element {
  const [text, setText] = useState("");
  const [state, setState] = useState<RunState>({ kind: "idle" });
  const run = async (): Promise<void> => {
    setState({ kind: "running" });
    try {
      const result = await functionsOf<AnyFunctions>(store, CALL)[name]?.(...parseArguments(text));
      setState({ kind: "returned", json: JSON.stringify(result, undefined, 2) });
    } catch (error) {
      setState({ kind: "failed", text: failureText(error) });
    }
    onEnd();
  };
  return (
    <Card title="Run">
      <form
        class="run"
        onSubmit={(event) => {
          event.preventDefault();
          void run();
        }}
      >
        <label class="field">
          Arguments, as a JSON array
          <textarea
            class="value"
            name="arguments"
            rows={3}
            placeholder={`none, or for example ${EXAMPLE}`}
            spellcheck={false}
            autocapitalize="off"
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
        <p class="actions">
          <button class="main" disabled={state.kind === "running"}>
            {state.kind === "running" ? "Running…" : "Run"}
          </button>
          <span class="hint">{readOnly ? "It only reads." : "Its writes are committed."}</span>
        </p>
        {state.kind === "failed" && <Problem text={state.text} />}
        <p class="notice" role="status">
          {state.kind === "returned" &&
            `It returned${state.json === undefined ? " nothing." : ":"}`}
        </p>
        {state.kind === "returned" && state.json !== undefined && (
          <>
            <pre class="value" tabIndex={0}>
              {state.json}
            </pre>
            <Dates text={state.json} />
          </>
        )}
      </form>
    </Card>
  );
}

/** As with `quorate run`, a value that is no array is the only argument. */
function parseArguments(text: string): unknown[] {
  try {
    const parsed: unknown = JSON.parse(text.trim() || "[]");
    return Array.isArray(parsed) ? parsed : [parsed];
  } catch (cause) {
    const advice = `write the arguments as a JSON array, such as ${EXAMPLE}`;
    throw new Error(`${advice} (${messageOf(cause)})`, { cause });
  }
}

function failureText(error: unknown): string {
  if (!(error instanceof FunctionError)) return problemText(error, "run the function");
  const data = error.data === undefined ? "" : ` ${JSON.stringify(error.data)}`;
  return `It failed, and wrote nothing: ${error.message}${data}`;
}
