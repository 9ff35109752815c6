/** The view of one job queue: its jobs by state, and its dead letters, which can be retried or deleted. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { Question } from "../ui/dialogs.tsx";
import type { QuestionProps } from "../ui/dialogs.tsx";
import { Empty, Loading, Problem, View } from "../ui/elements.tsx";
import { formatCount, formatDuration, plural } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { Icon } from "../ui/icons.tsx";
import { nameOf, shown, toAddress } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import { DeadLetters } from "./dead-letters.tsx";
import { QueueModel } from "./queues.ts";
import type { Job, JobState } from "./queues.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import { preview } from "../values/value-form.ts";

const EVERY_MILLISECONDS = 4000;
/** Every round downloads the listed jobs' values. */
const JOBS_A_PAGE = 20;
/** Dead letters are grouped, so a page has more of them. Unless their count changes, it is read less often. */
const LETTERS_FACTOR = 5;

/** An action that waits for the user to confirm it. */
type Asking =
  | { readonly kind: "retry"; readonly jobs: readonly Job[] | "all" }
  | { readonly kind: "remove"; readonly job: Job };

const STATES: Readonly<Record<JobState, { readonly title: string; readonly none: string }>> = {
  dead: { title: "Dead letters", none: "No job has used up its attempts." },
  ready: { title: "Ready", none: "No job waits for a worker." },
  running: { title: "Running", none: "No worker runs a job." },
  later: { title: "Delayed", none: "No job waits for its time or its next attempt." },
};

/** Keeps a queue's counts current, and the first jobs of one state. */
function useJobs(queue: QueueModel, { state, pages }: { state: JobState; pages: number }) {
  const factor = state === "dead" ? LETTERS_FACTOR : 1;
  const limit = pages * factor * JOBS_A_PAGE;
  const counts = useLoaded(() => queue.counts(), [queue], EVERY_MILLISECONDS);
  const listed = useLoaded(
    async () => counts.value && { state, limit, jobs: await queue.jobs(state, limit) },
    [queue, state, limit, counts.value?.dead],
    factor * EVERY_MILLISECONDS,
  );
  return {
    value: counts.value && listed.value && { ...listed.value, counts: counts.value },
    error: counts.error ?? listed.error,
    reload: (): void => {
      counts.reload();
      listed.reload();
    },
  };
}

interface QueueViewProps {
  readonly session: ConsoleSession;
  /** Pass this as the component's `key` too. */
  readonly name: KeyName;
}

export function QueueView({ session, name }: QueueViewProps): JSX.Element {
  const queue = useMemo(() => new QueueModel(session.store, name), [session]);
  const [wanted, setWanted] = useState({ state: "dead" as JobState, pages: 1 });
  const { value, error, reload } = useJobs(queue, wanted);
  const [isBusy, setBusy] = useState(false);
  const [notice, setNotice] = useState("");
  const [problem, setProblem] = useState<string>();
  const [asking, setAsking] = useState<Asking>();
  const [closed] = useState(() => new AbortController());
  useEffect(() => () => closed.abort(), []);

  const perform = async (what: string, body: () => Promise<void>): Promise<void> => {
    setBusy(true);
    setNotice("");
    setProblem(undefined);
    await body().catch((failure: unknown) => setProblem(problemText(failure, what)));
    setBusy(false);
    reload();
  };
  const settle = ({ id, letter }: Job, action: "retry" | "remove"): Promise<void> =>
    perform(`${action} the job`, async () => {
      const done = action === "retry" ? "is back in the queue" : "was deleted";
      const isDone = await letter?.[action]();
      setNotice(`Job ${id} ${isDone === true ? done : "was retried or deleted by somebody else"}.`);
    });
  const retry = (jobs: readonly Job[] | "all"): Promise<void> =>
    perform("retry the jobs", () =>
      queue.retry(jobs, closed.signal, (count) => setNotice(`Retried ${plural(count, "job")}.`)),
    );

  const rowOf = (job: Job): JSX.Element => (
    <JobRow key={job.entry.key} queue={name} job={job}>
      {job.letter !== undefined && (
        <p class="actions">
          <button type="button" disabled={isBusy} onClick={() => void settle(job, "retry")}>
            Retry
          </button>
          <button
            type="button"
            class="danger"
            disabled={isBusy}
            onClick={() => setAsking({ kind: "remove", job })}
          >
            Delete…
          </button>
        </p>
      )}
    </JobRow>
  );
  const tools = value && (
    <>
      <span class="hint">{plural(value.counts.workers, "worker")}</span>
      {value.counts.dead > 0 && (
        <button
          type="button"
          disabled={isBusy}
          onClick={() => setAsking({ kind: "retry", jobs: "all" })}
        >
          <Icon name="refresh" />
          Retry all
        </button>
      )}
    </>
  );
  return (
    <View title={shown(name)} parent={{ title: "Job queues", href: "#/queues" }} tools={tools}>
      {error !== undefined && <Problem text={problemText(error, "read this queue")} />}
      {value === undefined && error === undefined && <Loading />}
      {value !== undefined && (
        <div class="card figures" role="group" aria-label="Job states">
          {(Object.keys(STATES) as JobState[]).map((state) => (
            <button
              key={state}
              type="button"
              aria-pressed={state === wanted.state}
              onClick={() => setWanted({ state, pages: 1 })}
            >
              <span class="hint">{STATES[state].title}</span>
              <strong class={state === "dead" && value.counts.dead > 0 ? "bad" : ""}>
                {formatCount(value.counts[state])}
              </strong>
            </button>
          ))}
        </div>
      )}
      {problem !== undefined && <Problem text={problem} />}
      <p class="notice" role="status">
        {notice}
      </p>
      {value?.jobs.length === 0 && (
        <Empty icon="queues" title="Nothing here">
          {STATES[value.state].none}
        </Empty>
      )}
      {value?.state === "dead" && value.counts.dead > value.limit && (
        <p class="hint">These groups cover the oldest {formatCount(value.limit)} dead letters.</p>
      )}
      {value?.state === "dead" ? (
        <DeadLetters
          jobs={value.jobs}
          isBusy={isBusy}
          rowOf={rowOf}
          onRetry={(jobs) => setAsking({ kind: "retry", jobs })}
        />
      ) : (
        <ol class="card jobs">{value?.jobs.map(rowOf)}</ol>
      )}
      {value !== undefined && value.counts[value.state] > value.limit && (
        <button type="button" onClick={() => setWanted({ ...wanted, pages: wanted.pages + 1 })}>
          Show more jobs
        </button>
      )}
      {asking !== undefined && (
        <Question
          {...questionOf(asking, value?.counts.dead ?? 0)}
          onAnswer={(isYes) => {
            setAsking(undefined);
            if (isYes)
              void (asking.kind === "retry" ? retry(asking.jobs) : settle(asking.job, "remove"));
          }}
        />
      )}
    </View>
  );
}

function questionOf(asking: Asking, deadCount: number): Omit<QuestionProps, "onAnswer"> {
  if (asking.kind === "remove") {
    return {
      text: `Delete job ${asking.job.id}?`,
      details: "The job will never run.",
      yes: "Delete",
    };
  }
  const { jobs } = asking;
  return {
    text: `Retry ${plural(jobs === "all" ? deadCount : jobs.length, "dead letter")}?`,
    details:
      "Each job runs again, with a fresh set of attempts. Leaving this view stops the retries, so use quorate jobs retry for many.",
    yes: jobs === "all" ? "Retry all" : "Retry",
  };
}

interface JobRowProps {
  readonly queue: KeyName;
  readonly job: Job;
  readonly children: ComponentChildren;
}

function JobRow({ queue, job, children }: JobRowProps): JSX.Element {
  const { id, time, attempts, priority, entry, letter } = job;
  const seconds = time / 1e6 - Date.now() / 1000;
  const facts = [
    seconds > 0 ? `due in ${formatDuration(seconds)}` : `${formatDuration(-seconds)} ago`,
    ...(attempts === 0 ? [] : [plural(attempts, "attempt")]),
    ...(priority === 0 ? [] : [`priority ${priority}`]),
  ];
  return (
    <li>
      <div>
        <p>
          <a class="key" href={`#/keys/${toAddress(`${queue}/${nameOf(entry.keyBytes)}`)}`}>
            {id}
          </a>
          <span class="hint">{facts.join(" · ")}</span>
        </p>
        {letter !== undefined && <p class="bad">{letter.error}</p>}
        <code>{preview(entry.bytes)}</code>
      </div>
      {children}
    </li>
  );
}
