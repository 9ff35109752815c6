/** Keeps the Keys view from writing around a collection's indexes, and leads to the collection instead. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Owners } from "../../../sdk/client/collections/owner.ts";
import type { Owner } from "../../../sdk/client/collections/owner.ts";
import { textOfName } from "../key-name.ts";
import type { KeyName } from "../key-name.ts";
import type { ConsoleSession } from "../session/session.ts";
import { useLoaded } from "../ui/hooks.ts";
import { hrefOf } from "./collections-view.tsx";
import { RecordDialog } from "./record-dialog.tsx";

function ownerOf(session: ConsoleSession, name: KeyName): Promise<Owner | undefined> {
  const owners = new Owners(async (key) => {
    const entry = await session.read((how) => session.store.get(key, how));
    return entry?.bytes;
  });
  return owners.of(textOfName(name));
}

/** Throws if this key or folder is within a collection. */
export async function refuseCollectionKey(session: ConsoleSession, name: KeyName): Promise<void> {
  const owner = await ownerOf(session, name);
  if (owner === undefined) return;
  throw new Error(
    `the queries of the collection ${owner.place} would miss this change. Edit its records under Collections, or delete its whole folder`,
  );
}

/** Renders nothing for a key outside any collection. */
export function CollectionNotice({
  session,
  name,
}: {
  readonly session: ConsoleSession;
  readonly name: KeyName;
}): JSX.Element | null {
  const { value: owner } = useLoaded(() => ownerOf(session, name), [name]);
  const [isEditing, setEditing] = useState(false);
  if (owner === undefined) return null;
  const { place, id } = owner;
  return (
    <>
      <p class="notice actions">
        <span>
          This key can only be changed through its collection, <a href={hrefOf(place)}>{place}</a>
        </span>
        {id !== undefined && (
          <button type="button" class="small" onClick={() => setEditing(true)}>
            Edit the record…
          </button>
        )}
      </p>
      {isEditing && id !== undefined && (
        <RecordDialog
          store={session.store}
          place={place}
          id={id}
          onClose={() => setEditing(false)}
        />
      )}
    </>
  );
}
