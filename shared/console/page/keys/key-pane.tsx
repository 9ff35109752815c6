/**
 * The pane of one key: its value in an editor, and its history. A save is conditional on the
 * revision that the user saw. After a conflict, both values are shown side by side.
 */
import { useEffect, useMemo, useState } from "preact/hooks";
import type { JSX } from "preact";
import { ConflictError, create, key, remove, replace } from "../../../sdk/client/index.ts";
import type { Change } from "../changes/changes.ts";
import { CollectionNotice, refuseCollectionKey } from "../collections/collection-key.tsx";
import { Question } from "../ui/dialogs.tsx";
import { Countdown, Facts, Loading, Problem } from "../ui/elements.tsx";
import { useChanges } from "../changes/feed.ts";
import { formatId, formatSize } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";
import { TtlDialog } from "./key-dialogs.tsx";
import { KeyHistory } from "./key-history.tsx";
import { bytesOf, shown } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import type { Bytes, Entry } from "../store.ts";
import { Dates } from "../values/dates.tsx";
import { ValueEditor } from "../values/value-editor.tsx";
import { FORMS, bestForm, read, written } from "../values/value-form.ts";
import type { Form } from "../values/value-form.ts";

/** An unsaved edit, with the entry that it is based on. */
export interface Draft {
  readonly form: Form;
  readonly text: string;
  /** Undefined if the key didn't exist. */
  readonly base: Entry | undefined;
}

export type Drafts = Map<KeyName, Draft>;

export interface KeyPaneProps {
  readonly session: ConsoleSession;
  /** Pass this as the component's `key` too, so that another key gets a new pane. */
  readonly name: KeyName;
  /** The drafts outlive the pane. */
  readonly drafts: Drafts;
  /** Called with the store's revision whenever the pane learns a newer state of the key. */
  readonly onRevision: (revision: number) => void;
}

/** The key's state at one revision of the store. */
interface Seen {
  /** Undefined if the key doesn't exist. */
  readonly entry: Entry | undefined;
  readonly revision: number;
}

const FORM_NAMES = { text: "Text", json: "JSON", hex: "Hex" } as const;
/** A lease may be renewed, so its remaining time is read again. */
const EXPIRY_MILLISECONDS = 5000;
const NO_BYTES: Bytes = new Uint8Array(0);

export function KeyPane({ session, name, drafts, onRevision }: KeyPaneProps): JSX.Element {
  const { store } = session;
  const [seen, setSeen] = useState<Seen>();
  const [draft, setDraft] = useState(drafts.get(name));
  const [form, setForm] = useState<Form | undefined>(draft?.form);
  const [problem, setProblem] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const [isAsking, setAsking] = useState(false);
  const [isSettingTtl, setSettingTtl] = useState(false);
  const feed = useChanges(store, { key: name }, "oldest");

  const value = seen?.entry?.bytes ?? NO_BYTES;
  // This is memoized, because values may be large and each keystroke renders.
  const offered = useMemo(
    () =>
      FORMS.filter(
        (each) => value.length === 0 || each === "hex" || written(value, each) !== undefined,
      ),
    [value],
  );
  const best = useMemo(() => bestForm(value), [value]);
  const shownForm = draft?.form ?? (form !== undefined && offered.includes(form) ? form : best);
  const storedText = useMemo(
    () => written(value, shownForm) ?? written(value, "hex") ?? "",
    [value, shownForm],
  );

  const change = (next: Draft | undefined): void => {
    if (next === undefined) drafts.delete(name);
    else drafts.set(name, next);
    setDraft(next);
  };
  const see = (next: Seen): void =>
    setSeen((last) => (last !== undefined && last.revision > next.revision ? last : next));
  const load = async (): Promise<void> => {
    try {
      const read = session.read((how) => store.list(bytesOf(name), { ...how, limit: 1 }));
      const { entries, revision } = await read;
      see({ entry: entries[0], revision });
    } catch (error) {
      setProblem(problemText(error, "read this key"));
    }
  };
  useEffect(() => void load(), []);
  // Other clients' writes arrive through the history feed, after the initial read.
  const newest = feed.changes[0];
  useEffect(() => {
    if (newest === undefined || seen === undefined) return;
    const { kind, entry, revision } = newest;
    see({ entry: kind === "deleted" ? undefined : entry, revision });
  }, [newest, seen === undefined]);
  useEffect(() => onRevision(seen?.revision ?? 0), [seen?.revision]);

  if (seen === undefined) {
    return problem === undefined ? <Loading /> : <Problem text={problem} />;
  }
  const stored = seen.entry;
  const base = draft === undefined ? stored : draft.base;
  const isConflict = !isBusy && base?.modRevision !== stored?.modRevision;
  const canSave = !isBusy && !isConflict && (draft !== undefined || stored === undefined);

  /** Runs a change of the key, and then shows its current state. */
  const perform = async (
    what: string,
    body: () => Promise<unknown>,
    done = (): void => undefined,
  ): Promise<void> => {
    setBusy(true);
    setProblem(undefined);
    try {
      await refuseCollectionKey(session, name);
      await body();
      await load();
      done();
    } catch (error) {
      await load();
      setProblem(
        error instanceof ConflictError
          ? "Somebody else has changed the key meanwhile. Nothing was written."
          : problemText(error, what),
      );
    }
    setBusy(false);
  };
  /** Writes the value if the key is still as `last` describes it. */
  const put = async (last: Entry | undefined, value: Bytes): Promise<void> => {
    if (last !== undefined) {
      await replace(store, last, value);
      return;
    }
    await create(store, bytesOf(name), value);
  };
  const save = (last: Entry | undefined): Promise<void> => {
    const { text, form: typedForm } = draft ?? { text: storedText, form: shownForm };
    return perform(
      "save",
      async () => put(last, read(text, typedForm, base?.bytes)),
      () => {
        setForm(typedForm);
        // What was typed during the save stays a draft.
        if (drafts.get(name) === draft) change(undefined);
      },
    );
  };
  const restore = ({ value }: Change): Promise<void> =>
    perform("restore the value", () => put(stored, value));
  const removeKey = (last: Entry): Promise<void> =>
    perform("delete the key", async () => {
      const isSame = key(last.keyBytes).modRevision.equals(last.modRevision);
      const { succeeded } = await store.txn({ if: [isSame], do: [remove(last.keyBytes)] });
      if (!succeeded) throw new ConflictError(last.modRevision, 0);
    });
  const choose = (next: Form): void => {
    setProblem(undefined);
    if (draft === undefined) return setForm(next);
    try {
      const text = written(read(draft.text, draft.form, draft.base?.bytes), next);
      if (text === undefined) throw new Error(`this value can't be shown as ${FORM_NAMES[next]}`);
      change({ ...draft, form: next, text });
    } catch (error) {
      setProblem(problemText(error, `show it as ${FORM_NAMES[next]}`));
    }
  };

  return (
    <article
      aria-label={`Key ${shown(name)}`}
      onKeyDown={(event) => {
        if (event.key !== "s" || !(event.ctrlKey || event.metaKey)) return;
        event.preventDefault();
        if (canSave) void save(base);
      }}
    >
      <h2 class="key">{shown(name)}</h2>
      {stored === undefined ? (
        <p class="hint">There is no such key now. Save a value to create it.</p>
      ) : (
        <EntryFacts session={session} entry={stored} />
      )}
      <CollectionNotice session={session} name={name} />
      <fieldset class="forms">
        <legend>Show the value as</legend>
        {FORMS.map((each) => (
          <label key={each}>
            <input
              type="radio"
              name="form"
              checked={each === shownForm}
              disabled={draft === undefined && !offered.includes(each)}
              onChange={() => choose(each)}
            />
            {FORM_NAMES[each]}
          </label>
        ))}
      </fieldset>
      {problem !== undefined && <Problem text={problem} />}
      <div class={isConflict ? "sides" : ""}>
        {isConflict && (
          <section class="conflict" aria-label="Conflict">
            <p role="alert">
              {stored === undefined
                ? "The key was deleted while you were editing."
                : `The key was changed while you were editing. This is revision ${stored.modRevision}:`}
            </p>
            {stored !== undefined && <pre class="value">{storedText}</pre>}
            <p class="actions">
              <button type="button" onClick={() => void save(stored)}>
                Save mine anyway
              </button>
              <button type="button" onClick={() => change(undefined)}>
                {stored === undefined ? "Discard mine" : "Take this one"}
              </button>
            </p>
          </section>
        )}
        <div class="editor">
          {isConflict && <p>Yours:</p>}
          <ValueEditor
            label="Value"
            isJson={shownForm === "json"}
            text={draft?.text ?? storedText}
            onInput={(text) =>
              change(
                text === storedText && !isConflict ? undefined : { text, form: shownForm, base },
              )
            }
          />
          <Dates text={draft?.text ?? storedText} />
        </div>
      </div>
      <p class="actions">
        <button type="button" class="main" disabled={!canSave} onClick={() => void save(base)}>
          {stored === undefined ? "Create" : "Save"}
        </button>
        {draft !== undefined && !isConflict && (
          <button type="button" disabled={isBusy} onClick={() => change(undefined)}>
            Undo my changes
          </button>
        )}
        {stored !== undefined && draft === undefined && (
          <button type="button" disabled={isBusy} onClick={() => setSettingTtl(true)}>
            Set TTL…
          </button>
        )}
        {stored !== undefined && (
          <button type="button" class="danger" disabled={isBusy} onClick={() => setAsking(true)}>
            Delete…
          </button>
        )}
      </p>
      {isAsking && stored !== undefined && (
        <Question
          text={`Delete ${shown(name)}?`}
          details="Its history keeps the value until the next compaction."
          yes="Delete"
          onAnswer={(isYes) => {
            setAsking(false);
            if (isYes) void removeKey(stored);
          }}
        />
      )}
      {isSettingTtl && stored !== undefined && (
        <TtlDialog
          session={session}
          entry={stored}
          onClose={() => {
            setSettingTtl(false);
            void load();
          }}
        />
      )}
      <KeyHistory
        feed={feed}
        now={stored}
        isBusy={isBusy}
        onRestore={(each) => void restore(each)}
      />
    </article>
  );
}

function EntryFacts({
  session,
  entry,
}: {
  readonly session: ConsoleSession;
  readonly entry: Entry;
}): JSX.Element {
  const { modRevision, createRevision, version, lease, bytes } = entry;
  const every = lease === 0n ? undefined : EXPIRY_MILLISECONDS;
  const { value: end } = useLoaded(() => session.expiry(lease), [lease], every);
  return (
    <Facts
      facts={{
        Size: formatSize(bytes.length),
        TTL: lease === 0n ? "none" : end === undefined ? "unknown" : <Countdown end={end} />,
        Version: version,
        Modified: `revision ${modRevision}`,
        Created: `revision ${createRevision}`,
        ...(lease !== 0n && { Lease: formatId(lease) }),
      }}
    />
  );
}
