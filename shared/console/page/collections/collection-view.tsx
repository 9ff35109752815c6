/** The view of one collection: a table of its records, which an index selects and orders. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { CollectionInfo, Row, RowQuery } from "../../../sdk/client/functions/admin.ts";
import { UPKEEP_QUEUE, queueIn } from "../../../sdk/client/functions/index-upkeep.ts";
import { Places } from "../../../sdk/client/collections/places.ts";
import { fitting } from "../../../transport/shrink-page.ts";
import { adminOf, noneIfUndeclared } from "../functions/admin.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import type { Store } from "../store.ts";
import { FormDialog, NameQuestion } from "../ui/dialogs.tsx";
import { Empty, Loading, Problem, Table, View } from "../ui/elements.tsx";
import { plural } from "../ui/format.ts";
import { useFields, useLoaded } from "../ui/hooks.ts";
import { Icon } from "../ui/icons.tsx";
import { Cell } from "../values/dates.tsx";
import { Undeclared } from "./collections-view.tsx";
import { NO_QUERY, queryOf } from "./query-form.ts";
import { RecordDialog } from "./record-dialog.tsx";

const ROWS_A_PAGE = 50;
const COLUMNS_MAX = 24;
const EVERY_MILLISECONDS = 5000;
const PARENT = { title: "Collections", href: "#/collections" };

interface CollectionViewProps {
  readonly session: ConsoleSession;
  /** The collection's whole prefix. Pass it as the component's `key` too. */
  readonly place: string;
}

export function CollectionView({ session: { store }, place }: CollectionViewProps): JSX.Element {
  const load = () => adminOf(store)["quorate.collections"]().catch(noneIfUndeclared);
  const { value: collections, error } = useLoaded(load, [store]);
  const info = collections?.find((each) =>
    new Places(each.namespaces, each.prefix).includes(place),
  );
  if (info !== undefined) return <Records store={store} place={place} info={info} />;
  return (
    <View title={place} parent={PARENT}>
      {error !== undefined && <Problem text={problemText(error, "open this collection")} />}
      {collections === undefined && error === undefined && <Loading />}
      {collections !== undefined && <Undeclared title="This collection is not declared" />}
    </View>
  );
}

interface RecordsProps {
  readonly store: Store;
  readonly place: string;
  readonly info: CollectionInfo;
}

function Records({ store, place, info }: RecordsProps): JSX.Element {
  const admin = adminOf(store);
  /** `cursors` has one item for each page before the wanted one. */
  const [wanted, setWanted] = useState({
    query: queryOf(NO_QUERY),
    cursors: [] as readonly string[],
  });
  const { query, cursors } = wanted;
  const read = (limit: number) =>
    admin["quorate.rows"](place, {
      ...query,
      options: { ...query.options, limit },
      cursor: cursors.at(-1),
    });
  const load = async () => ({ ...(await fitting(ROWS_A_PAGE, read)), wanted });
  const { value, error, reload } = useLoaded(load, [wanted], EVERY_MILLISECONDS);
  const page = value?.wanted === wanted ? value : undefined;
  const { value: failure } = useLoaded(() => upkeepFailure(store, place), [], EVERY_MILLISECONDS);
  const [dialog, setDialog] = useState<"name" | "repair" | { readonly id: string }>();
  const [isRepairQueued, setRepairQueued] = useState(false);
  const turnTo = (next: readonly string[]): void => setWanted({ query, cursors: next });

  const tools = (
    <>
      <button type="button" onClick={() => setDialog("repair")}>
        <Icon name="refresh" />
        Repair…
      </button>
      <button type="button" class="main" onClick={() => setDialog("name")}>
        <Icon name="plus" />
        Open or add…
      </button>
    </>
  );
  return (
    <View title={place} parent={PARENT} tools={tools}>
      {failure !== undefined && (
        <Problem text={`${failure}. Correct that, and then choose Repair.`} />
      )}
      {isRepairQueued && (
        <p class="notice" role="status">
          The repair is a job of the queue <a href={`#/queues/${UPKEEP_QUEUE}`}>{UPKEEP_QUEUE}</a>.
        </p>
      )}
      <QueryForm info={info} onQuery={(next) => setWanted({ query: next, cursors: [] })} />
      {error !== undefined && <Problem text={problemText(error, "read the records")} />}
      {page === undefined && error === undefined && <Loading />}
      {page?.rows.length === 0 && (
        <Empty icon="collections" title="No records">
          {query.index === undefined
            ? "Add one, or import a file with quorate import --collection."
            : 'None has such a key. To look for digits as text, put them in quotes: "42".'}
        </Empty>
      )}
      {page !== undefined && page.rows.length > 0 && (
        <RecordTable
          caption={`Page ${cursors.length + 1}: ${plural(page.rows.length, "record")}`}
          rows={page.rows}
          onOpen={(id) => setDialog({ id })}
        />
      )}
      <p class="actions">
        {cursors.length > 0 && (
          <button type="button" onClick={() => turnTo(cursors.slice(0, -1))}>
            Previous page
          </button>
        )}
        {page?.cursor !== undefined && (
          <button type="button" onClick={() => turnTo([...cursors, page.cursor as string])}>
            Next page
          </button>
        )}
      </p>
      {dialog === "name" && (
        <NameQuestion
          title="The record's ID"
          start=""
          onAnswer={(id) => setDialog(id === undefined ? undefined : { id })}
        />
      )}
      {dialog === "repair" && (
        <FormDialog
          title={`Repair the indexes of ${place}?`}
          yes="Repair"
          what="start the repair"
          perform={() => admin["quorate.repair"](place)}
          onAnswer={(isYes) => {
            setDialog(undefined);
            setRepairQueued(isYes);
          }}
        >
          <p class="hint">
            The store reads all records, and corrects their index entries. Queries and writes go on.
          </p>
        </FormDialog>
      )}
      {typeof dialog === "object" && (
        <RecordDialog
          store={store}
          place={place}
          id={dialog.id}
          onClose={() => {
            setDialog(undefined);
            reload();
          }}
        />
      )}
    </View>
  );
}

/** Returns why the store has given up on this place's indexes, if it has. */
async function upkeepFailure(store: Store, place: string): Promise<string | undefined> {
  let newest: string | undefined;
  for await (const letter of queueIn(store).deadLetters()) {
    if (letter.value.place === place) newest = letter.error;
  }
  return newest;
}

function QueryForm({
  info,
  onQuery,
}: {
  readonly info: CollectionInfo;
  readonly onQuery: (query: RowQuery) => void;
}): JSX.Element {
  const { fields, bind } = useFields(NO_QUERY);
  const keyField = (name: "equals" | "from" | "to", label: string, placeholder: string) => (
    <label class="field">
      {label}
      <input
        {...bind(name)}
        placeholder={placeholder}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
      />
    </label>
  );
  return (
    <form
      class="query"
      onSubmit={(event) => {
        event.preventDefault();
        onQuery(queryOf(fields));
      }}
    >
      <label class="field">
        Index
        <select {...bind("index")}>
          <option value="">by ID</option>
          {info.indexes.map(({ name }) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
      </label>
      {fields.index !== "" && (
        <>
          {keyField("equals", "Equals", 'ada, 7 or ["ada", 7]')}
          {keyField("from", "From", "the key's next part")}
          {keyField("to", "To", "inclusive")}
        </>
      )}
      <label class="field">
        Order
        <select {...bind("order")}>
          <option value="ascending">ascending</option>
          <option value="descending">descending</option>
        </select>
      </label>
      <button>Query</button>
    </form>
  );
}

interface RecordTableProps {
  readonly caption: string;
  readonly rows: readonly Row[];
  readonly onOpen: (id: string) => void;
}

function RecordTable({ caption, rows, onOpen }: RecordTableProps): JSX.Element {
  const names = new Set(rows.flatMap(({ cells }) => cells.map(([field]) => field)));
  const fields = [...names].slice(0, COLUMNS_MAX);
  return (
    <Table caption={caption} columns={["Record ID", ...fields]}>
      {/* An index with several keys for a record lists it several times, so its ID is no key. */}
      {rows.map(({ id, cells, invalid }, position) => (
        <tr key={position}>
          <th scope="row">
            <button
              type="button"
              class="link cell key"
              aria-label={`Edit ${id}`}
              onClick={() => onOpen(id)}
            >
              {id}
            </button>
          </th>
          {invalid === undefined ? (
            fields.map((field) => (
              <Cell key={field} field={field} text={cells.find(([name]) => name === field)?.[1]} />
            ))
          ) : (
            <td class="bad" colSpan={Math.max(fields.length, 1)}>
              {invalid}
            </td>
          )}
        </tr>
      ))}
    </Table>
  );
}
