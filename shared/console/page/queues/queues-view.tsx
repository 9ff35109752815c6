/** The Queues view: the job queues with their counts, and their summary for the overview. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { findQueues } from "../../../app-health/find-queues.ts";
import { QUEUES_MAX, QueueMonitor } from "../../../app-health/queue-health.ts";
import type { QueueHealth } from "../../../app-health/queue-health.ts";
import { Card, Empty, IconButton, Loading, Problem, Search, Table, View } from "../ui/elements.tsx";
import { formatCount, plural } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { keyReader } from "../keys/key-facts.ts";
import { shown, toAddress, typed } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import { withCounts } from "./queues.ts";
import { isForbidden, problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";

const EVERY_MILLISECONDS = 5000;
const SUMMARIZED_MAX = 5;

/** Searches once, and keeps the counts of the first queues current. */
function useQueues(session: ConsoleSession, prefix: KeyName) {
  const search = useLoaded(
    (signal) => findQueues(keyReader(session, signal), prefix),
    [session, prefix],
  );
  const [monitor] = useState(() => new QueueMonitor(session.store));
  const { value: queues, error } = useLoaded(
    async () =>
      search.value && withCounts(session.store, await monitor.examine(search.value.names)),
    [search.value],
    EVERY_MILLISECONDS,
  );
  return { found: search.value, queues, error: search.error ?? error, reload: search.reload };
}

function QueueLink({ name }: { readonly name: KeyName }): JSX.Element {
  return (
    <a class="name key" href={`#/queues/${toAddress(name)}`}>
      {shown(name)}
    </a>
  );
}

export function QueuesView({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const [prefix, setPrefix] = useState("");
  const { found, queues, error, reload } = useQueues(session, typed(prefix));
  const advice = isForbidden(error)
    ? " Type a queue's name and a slash, or a prefix that you may read."
    : "";
  const isCut = found !== undefined && (!found.isComplete || found.names.length > QUEUES_MAX);
  return (
    <View title="Job queues">
      <div class="filters">
        <Search label="Queues that begin with" onSearch={setPrefix} />
        <IconButton icon="refresh" label="Search again" onClick={reload} />
      </div>
      {error !== undefined ? (
        <Problem text={problemText(error, "look for queues here") + advice} />
      ) : queues === undefined ? (
        <Loading />
      ) : queues.length === 0 ? (
        <Empty icon="queues" title="No job queues found">
          A <code>JobQueue</code> appears here while it has a job or a worker.
        </Empty>
      ) : (
        <Table
          caption={plural(queues.length, "queue")}
          columns={["Queue", "Dead letters", "Ready", "Running", "Delayed", "Workers"]}
        >
          {queues.map(({ name, dead, ready, running, later, workers, unattendedSeconds }) => (
            <tr key={name}>
              <th scope="row">
                <QueueLink name={name} />
              </th>
              <td>{dead === 0 ? 0 : <span class="badge bad">{formatCount(dead)}</span>}</td>
              <td>{formatCount(ready)}</td>
              <td>{formatCount(running)}</td>
              <td>{formatCount(later)}</td>
              <td>
                {unattendedSeconds !== undefined ? <span class="badge warn">none</span> : workers}
              </td>
            </tr>
          ))}
        </Table>
      )}
      {isCut && <p class="hint">There may be more queues. Type the start of a name to find one.</p>}
    </View>
  );
}

/** Renders nothing unless there are queues that the user may read. */
export function QueuesSummary({
  session,
  found,
}: {
  readonly session: ConsoleSession;
  readonly found: readonly QueueHealth[] | undefined;
}): JSX.Element | null {
  const load = () => withCounts(session.store, found?.slice(0, SUMMARIZED_MAX) ?? []);
  const { value: queues = [] } = useLoaded(load, [found]);
  if (queues.length === 0) return null;
  return (
    <Card title="Job queues" href="#/queues">
      <ul class="summary">
        {queues.map(({ name, ready, dead, unattendedSeconds }) => (
          <li key={name}>
            <QueueLink name={name} />
            {unattendedSeconds !== undefined && <span class="badge warn">no worker</span>}
            {dead > 0 && <span class="badge bad">{formatCount(dead)} dead</span>}
            <span class="hint">{formatCount(ready)} ready</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}
