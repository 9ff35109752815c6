/** The views of the app's functions: their list, and one function with its Run form and its last errors. */
import type { JSX } from "preact";
import { addressOfText } from "../key-name.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import { Empty, Loading, Problem, Table, View } from "../ui/elements.tsx";
import { formatCount, formatDuration, plural } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { adminOf, noneIfUndeclared } from "./admin.ts";
import { RunForm } from "./run-form.tsx";

const EVERY_MILLISECONDS = 5000;

export function FunctionsView({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const load = () => adminOf(session.store)["quorate.functions"]().catch(noneIfUndeclared);
  const { value: functions, error } = useLoaded(load, [session], EVERY_MILLISECONDS);
  return (
    <View title="Functions">
      {error !== undefined && <Problem text={problemText(error, "list the functions")} />}
      {functions === undefined && error === undefined && <Loading />}
      {functions?.length === 0 && (
        <Empty icon="functions" title="No functions">
          They appear in the console of the Worker that declares them with{" "}
          <code>defineFunctions</code>.
        </Empty>
      )}
      {functions !== undefined && functions.length > 0 && (
        <Table
          caption={`${plural(functions.length, "function")}, counted since their host last woke`}
          columns={["Name", "Access", "Arguments", "Runs", "Time", "Errors", "Last error", "When"]}
        >
          {functions.map(({ name, readOnly, validatesArguments, count, lastError }) => (
            <tr key={name}>
              <th scope="row">
                <a href={`#/functions/${addressOfText(name)}`}>{name}</a>
              </th>
              <td>{readOnly ? "reads" : "writes"}</td>
              <td>{validatesArguments ? "validated" : "not validated"}</td>
              <td>{count && formatCount(count.runs)}</td>
              <td>{count && `${formatCount(Math.round(count.milliseconds))} ms`}</td>
              <td>{count && formatCount(count.errors)}</td>
              <td class={lastError === undefined ? "hint" : "bad cell"}>
                {lastError?.message ?? "none"}
              </td>
              <td class="hint">{lastError !== undefined && ago(lastError.time)}</td>
            </tr>
          ))}
        </Table>
      )}
    </View>
  );
}

interface FunctionViewProps {
  readonly session: ConsoleSession;
  /** Pass this as the component's `key` too. */
  readonly name: string;
}

export function FunctionView({ session, name }: FunctionViewProps): JSX.Element {
  const load = () => adminOf(session.store)["quorate.errors"](name);
  const { value: errors, error, reload } = useLoaded(load, [session], EVERY_MILLISECONDS);
  const list = () => adminOf(session.store)["quorate.functions"]();
  const info = useLoaded(list, [session]).value?.find((each) => each.name === name);
  return (
    <View title={name} parent={{ title: "Functions", href: "#/functions" }}>
      {info !== undefined && (
        <RunForm store={session.store} name={name} readOnly={info.readOnly} onEnd={reload} />
      )}
      {error !== undefined && <Problem text={problemText(error, "read its errors")} />}
      {errors === undefined && error === undefined && <Loading />}
      {errors?.length === 0 && (
        <Empty icon="functions" title="No errors">
          The last five messages that it throws appear here.
        </Empty>
      )}
      <ol class="card jobs">
        {errors?.map(({ message, time, count, caller, id, stack }) => (
          <li key={message}>
            <div>
              <p class="bad">{message}</p>
              <p class="hint">
                {ago(time)} · {plural(count, "time")}
                {caller !== undefined && ` · called by ${caller}`}
                {id !== undefined && ` · error ${id}`}
              </p>
              <pre class="stack">{stack}</pre>
            </div>
          </li>
        ))}
      </ol>
    </View>
  );
}

function ago(time: number): string {
  return `${formatDuration((Date.now() - time) / 1000)} ago`;
}
