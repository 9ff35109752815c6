/** The Locks view: locks and elections with their queues, and all leases. */
import { useState } from "preact/hooks";
import type { JSX } from "preact";
import { lockKindText } from "../../../sdk/client/coordination/lock-states.ts";
import { Empty, Loading, Problem, Table, View } from "../ui/elements.tsx";
import { formatDuration } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { shown, toAddress } from "../key-name.ts";
import { readLocks } from "./locks.ts";
import type { Lease, Line } from "./locks.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import { preview } from "../values/value-form.ts";

const EVERY_MILLISECONDS = 5000;
/** Each lease costs one call. */
const LEASES_A_PAGE = 50;
const KEYS_SHOWN = 3;

export function LocksView({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const [leasesMax, setLeasesMax] = useState(LEASES_A_PAGE);
  const load = () => readLocks(session, leasesMax);
  const { value, error } = useLoaded(load, [session, leasesMax], EVERY_MILLISECONDS);
  const problem = error === undefined ? undefined : problemText(error, "read the leases");
  const isCut = value !== undefined && leasesMax < value.leaseCount;
  return (
    <View title="Locks and leases">
      {problem !== undefined && <Problem text={problem} />}
      {value === undefined && problem === undefined && <Loading />}
      {value !== undefined && (
        <>
          {value.lines.length === 0 ? (
            <Empty icon="locks" title="No locks">
              {isCut
                ? "None of the leases below holds a lock or leads an election. Others may: show more."
                : "Nobody holds a lock or leads an election."}
            </Empty>
          ) : (
            <div class="cards wide">
              {value.lines.map((line) => (
                <LineCard key={line[0]?.queue} line={line} />
              ))}
            </div>
          )}
          {value.leaseCount > 0 && (
            <Table
              caption={`Leases (${value.leases.length} of ${value.leaseCount})`}
              columns={["Lease", "Time left", "Keys"]}
            >
              {value.leases.map((lease) => (
                <LeaseRow key={lease.id} lease={lease} />
              ))}
            </Table>
          )}
          {isCut && (
            <button type="button" onClick={() => setLeasesMax((count) => count + LEASES_A_PAGE)}>
              Show more leases
            </button>
          )}
        </>
      )}
    </View>
  );
}

function LineCard({ line }: { readonly line: Line }): JSX.Element {
  return (
    <section class="card line">
      <header>
        <h3 class="key">{shown(line[0]?.lock ?? "")}</h3>
      </header>
      <ol class="summary">
        {line.map((place) => (
          <li key={`${place.queue}/${place.lease}`}>
            <span class={place.state === "holds" ? "badge good" : "badge"}>{place.state}</span>
            <span class="name key" title={`Lease ${place.lease}`}>
              {(place.note ? place.note.owner : preview(place.value)) || place.lease}
            </span>
            <span class="hint">
              {lockKindText(place)}, since {sinceText(place)}, {formatDuration(place.secondsLeft)}{" "}
              left
            </span>
          </li>
        ))}
      </ol>
    </section>
  );
}

function sinceText({ note, createRevision }: Line[number]): string {
  return note === undefined ? `revision ${createRevision}` : new Date(note.since).toLocaleString();
}

function LeaseRow({ lease }: { readonly lease: Lease }): JSX.Element {
  const { id, secondsLeft, grantedSeconds, keys } = lease;
  return (
    <tr>
      <th scope="row" class="key">
        {id}
      </th>
      <td>
        {formatDuration(secondsLeft)} <span class="hint">of {formatDuration(grantedSeconds)}</span>
      </td>
      <td>
        {keys.slice(0, KEYS_SHOWN).map((name) => (
          <div key={name}>
            <a class="key" href={`#/keys/${toAddress(name)}`}>
              {shown(name)}
            </a>
          </div>
        ))}
        {keys.length > KEYS_SHOWN && <span class="hint">and {keys.length - KEYS_SHOWN} more</span>}
      </td>
    </tr>
  );
}
