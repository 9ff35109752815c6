/** The Activity view: the callers and keys behind the load, and on request those behind the space. */
import { useState } from "preact/hooks";
import type { JSX } from "preact";
import { activityTables, spaceTables } from "../../../api/activity-tables.ts";
import type { ReportTable } from "../../../api/activity-tables.ts";
import { ACTIVITY_METHOD, MEASURES, SPACE_METHOD, mergeActivity } from "../../../api/activity.ts";
import type { Activity, Measure, MemberActivity, SpaceReport } from "../../../api/activity.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import { Loading, Problem, Table, View } from "../ui/elements.tsx";
import { formatId, formatSize, plural } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";

const EVERY_MILLISECONDS = 5000;

export function ActivityView({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const [by, setBy] = useState<Measure>("calls");
  const { value, error } = useLoaded(() => readActivity(session), [session], EVERY_MILLISECONDS);
  return (
    <View title="Activity">
      {error !== undefined && <Problem text={problemText(error, "read the activity")} />}
      {value === undefined && error === undefined && <Loading />}
      {value !== undefined && (
        <>
          <p class="hint">
            The last {value.seconds} s at {value.coverage}, by{" "}
            <select
              aria-label="Rank by"
              value={by}
              onChange={({ currentTarget }) => setBy(currentTarget.value as Measure)}
            >
              {MEASURES.map((measure) => (
                <option key={measure}>{measure}</option>
              ))}
            </select>
          </p>
          <Space key={session.path} session={session} />
          {activityTables(value, by, formatSize).map(tableOf)}
        </>
      )}
    </View>
  );
}

/** Measuring reads the whole store, so it is never repeated by itself. */
function Space({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const [state, setState] = useState<{ isBusy?: true; space?: SpaceReport; error?: unknown }>({});
  const measure = (): void => {
    setState({ isBusy: true });
    session.call<SpaceReport>(SPACE_METHOD).then(
      (space) => setState({ space }),
      (error: unknown) => setState({ error }),
    );
  };
  return (
    <>
      <p>
        <button type="button" disabled={state.isBusy === true} onClick={measure}>
          Measure the space
        </button>{" "}
        <span class="hint">
          This reads the whole store. For a large one, run <code>quorate top --space</code>.
        </span>
      </p>
      {state.error !== undefined && <Problem text={problemText(state.error, "measure it")} />}
      {state.space !== undefined && spaceTables(state.space, formatSize).map(tableOf)}
    </>
  );
}

function tableOf({ title, columns, rows }: ReportTable): JSX.Element {
  const titles = columns.map((column) => column.charAt(0).toUpperCase() + column.slice(1));
  return (
    <Table key={title} caption={title} columns={titles}>
      {rows.map((row, rank) => (
        <tr key={rank}>
          {row.map((cell, at) => (
            <td key={at} class={at === row.length - 1 ? "key" : undefined}>
              {cell}
            </td>
          ))}
        </tr>
      ))}
    </Table>
  );
}

/** An edge reaches every member. A member returns its own report, whichever member is asked for. */
async function readActivity(session: ConsoleSession): Promise<Activity & { coverage: string }> {
  const members = await session.members();
  const calls = members.map(({ id }) =>
    session.call<MemberActivity>(`${ACTIVITY_METHOD}?member=${formatId(id)}`),
  );
  const reports = new Map<string, MemberActivity>();
  for (const result of await Promise.allSettled(calls)) {
    if (result.status === "fulfilled") reports.set(result.value.member, result.value);
  }
  // If all have failed, this throws the first one's error.
  if (reports.size === 0) await calls[0];
  const coverage = `${reports.size} of ${plural(members.length, "member")}`;
  return { ...mergeActivity([...reports.values()]), coverage };
}
