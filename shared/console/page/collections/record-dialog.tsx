/** The editor of one record. A save or a delete is conditional on the revision that the user saw. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { RecordText } from "../../../sdk/client/functions/admin.ts";
import { adminOf } from "../functions/admin.ts";
import { problemText } from "../session/session.ts";
import type { Store } from "../store.ts";
import { Dialog, FormDialog } from "../ui/dialogs.tsx";
import { Loading, Problem } from "../ui/elements.tsx";
import { useLoaded } from "../ui/hooks.ts";
import { Dates } from "../values/dates.tsx";
import { ValueEditor } from "../values/value-editor.tsx";
import { written } from "../values/value-form.ts";

interface RecordDialogProps {
  readonly store: Store;
  readonly place: string;
  readonly id: string;
  readonly onClose: () => void;
}

export function RecordDialog(props: RecordDialogProps): JSX.Element {
  const { store, place, id, onClose } = props;
  const { value: record, error } = useLoaded(() => adminOf(store)["quorate.record"](place, id), []);
  if (record !== undefined) return <RecordForm {...props} record={record} />;
  return (
    <Dialog title={`Record ${id}`} onAnswer={onClose}>
      {error === undefined ? (
        <Loading />
      ) : (
        <Problem text={problemText(error, "edit this record")} />
      )}
    </Dialog>
  );
}

function RecordForm({
  store,
  place,
  id,
  record,
  onClose,
}: RecordDialogProps & { readonly record: RecordText }): JSX.Element {
  const { text: stored = "{}", revision, isLossy } = record;
  const [text, setText] = useState(
    () => written(new TextEncoder().encode(stored), "json") ?? stored,
  );
  const [isDeleting, setDeleting] = useState(false);
  const edit = adminOf(store)["quorate.edit"];
  const save = async (): Promise<void> => {
    const edits = [{ id, revision, value: JSON.parse(text) as unknown }];
    const { dropped } = await edit(place, { edits, isDryRun: true });
    if (dropped.length > 0) throw new Error(`the schema has no field ${dropped.join(", ")}`);
    await edit(place, { edits });
  };
  const remove = async (): Promise<void> => {
    await edit(place, { edits: [{ id, revision }] });
  };
  return (
    <>
      <FormDialog
        title={`${revision === 0 ? "New record" : "Record"} ${id}`}
        yes="Save"
        isDisabled={isLossy}
        what="save"
        perform={save}
        onAnswer={onClose}
      >
        {isLossy && (
          <p class="notice">
            JSON can't express all of this record, such as a Date or a Map, so only your app can
            change it.
          </p>
        )}
        <ValueEditor label="Record" isJson text={text} onInput={setText} />
        <Dates text={text} />
        {revision > 0 && (
          <p>
            <button type="button" class="small danger" onClick={() => setDeleting(true)}>
              Delete…
            </button>
          </p>
        )}
      </FormDialog>
      {isDeleting && (
        <FormDialog
          title={`Delete the record ${id}?`}
          yes="Delete"
          isDangerous
          what="delete the record"
          perform={remove}
          onAnswer={(isYes) => (isYes ? onClose() : setDeleting(false))}
        >
          <p class="hint">Its index entries are deleted with it.</p>
        </FormDialog>
      )}
    </>
  );
}
