/** A queue's dead letters, grouped by their error. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { groupDeadLetters } from "../../../sdk/client/jobs/dead-letter-groups.ts";
import { formatCount, plural } from "../ui/format.ts";
import type { Job } from "./queues.ts";

/** A group begins with this many rows, so that a frequent error doesn't hide the others. */
const FIRST_ROWS = 2;

interface DeadLettersProps {
  readonly jobs: readonly Job[];
  readonly isBusy: boolean;
  readonly rowOf: (job: Job) => JSX.Element;
  readonly onRetry: (jobs: readonly Job[]) => void;
}

export function DeadLetters({ jobs, ...props }: DeadLettersProps): JSX.Element {
  const groups = groupDeadLetters(jobs.map((job) => ({ ...job, error: job.letter?.error ?? "" })));
  return (
    <>
      {groups.map(({ error, letters }) => (
        <Group key={error} {...props} error={error} jobs={letters} />
      ))}
    </>
  );
}

function Group({
  error,
  jobs,
  isBusy,
  rowOf,
  onRetry,
}: DeadLettersProps & { readonly error: string }): JSX.Element {
  const [showsAll, setShowsAll] = useState(false);
  const stack = jobs.findLast(({ letter }) => letter?.stack !== undefined)?.letter?.stack;
  return (
    <section class="card letters">
      <div class="cause">
        <span class="badge bad">{plural(jobs.length, "job")}</span>
        <h3>{error || "No message"}</h3>
        {jobs.length > 1 && (
          <button type="button" class="small" disabled={isBusy} onClick={() => onRetry(jobs)}>
            Retry these…
          </button>
        )}
        {stack !== undefined && (
          <pre class="stack" tabIndex={0}>
            {stack}
          </pre>
        )}
      </div>
      <ol class="jobs">{(showsAll ? jobs : jobs.slice(0, FIRST_ROWS)).map(rowOf)}</ol>
      {jobs.length > FIRST_ROWS && (
        <button type="button" class="link" onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? "Show fewer" : `Show all ${formatCount(jobs.length)}`}
        </button>
      )}
    </section>
  );
}
