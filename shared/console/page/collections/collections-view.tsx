/** The list of declared collections, with a row for each namespace that has one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { CollectionInfo } from "../../../sdk/client/functions/admin.ts";
import {
  CATALOG,
  RECORDS,
  declaredName,
  parseCatalog,
} from "../../../sdk/client/collections/layout.ts";
import { Places } from "../../../sdk/client/collections/places.ts";
import { adminOf, noneIfUndeclared } from "../functions/admin.ts";
import { addressOfText } from "../key-name.ts";
import { problemText } from "../session/session.ts";
import type { ConsoleSession } from "../session/session.ts";
import type { Store } from "../store.ts";
import { NameQuestion } from "../ui/dialogs.tsx";
import { Empty, Loading, Problem, Table, View } from "../ui/elements.tsx";
import { formatCount } from "../ui/format.ts";
import { useLoaded } from "../ui/hooks.ts";

const PLACES_A_PAGE = 10;

export function CollectionsView({ session }: { readonly session: ConsoleSession }): JSX.Element {
  const { store } = session;
  const load = () => adminOf(store)["quorate.collections"]().catch(noneIfUndeclared);
  const { value: collections, error } = useLoaded(load, [store]);
  return (
    <View title="Collections">
      {error !== undefined && <Problem text={problemText(error, "list the collections")} />}
      {collections === undefined && error === undefined && <Loading />}
      {collections?.length === 0 && <Undeclared title="No declared collections" />}
      {collections?.map((info) => (
        <PlaceTable key={info.name} store={store} info={info} />
      ))}
    </View>
  );
}

export function Undeclared({ title }: { readonly title: string }): JSX.Element {
  return (
    <Empty icon="collections" title={title}>
      Add a collection to <code>defineFunctions</code>, and open the console of that Worker.
    </Empty>
  );
}

function PlaceTable({
  store,
  info,
}: {
  readonly store: Store;
  readonly info: CollectionInfo;
}): JSX.Element {
  const places = new Places(info.namespaces, info.prefix);
  const [limit, setLimit] = useState(PLACES_A_PAGE);
  const [isAsking, setAsking] = useState(false);
  const load = async () =>
    places.hasWildcard ? places.find(store, { limit: limit + 1 }) : [places.pattern];
  const { value: found = [], error } = useLoaded(load, [store, limit]);
  return (
    <div class="places">
      {error !== undefined && (
        <Problem text={problemText(error, `find the namespaces of ${info.name}`)} />
      )}
      <Table caption={info.name} columns={["Prefix", "Records", "Indexes"]}>
        {found.slice(0, limit).map((place) => (
          <PlaceRow key={place} store={store} info={info} place={place} />
        ))}
        {places.hasWildcard && (
          <tr>
            <td colSpan={3}>
              <p class="actions">
                {found.length > limit && (
                  <button
                    type="button"
                    class="small"
                    onClick={() => setLimit(limit + PLACES_A_PAGE)}
                  >
                    Show more
                  </button>
                )}
                <button type="button" class="small" onClick={() => setAsking(true)}>
                  Open another…
                </button>
              </p>
            </td>
          </tr>
        )}
      </Table>
      {isAsking && (
        <NameQuestion
          title="Replace each * with a name"
          start={places.pattern}
          onAnswer={(place) => {
            setAsking(false);
            if (place !== undefined && place !== places.pattern) location.hash = hrefOf(place);
          }}
        />
      )}
    </div>
  );
}

export function hrefOf(place: string): string {
  return `#/collections/${addressOfText(place)}`;
}

function PlaceRow({
  store,
  info,
  place,
}: {
  readonly store: Store;
  readonly info: CollectionInfo;
  readonly place: string;
}): JSX.Element {
  const load = async () => {
    const [count, stored] = await Promise.all([
      store.count({ prefix: place + RECORDS }),
      store.get(place + CATALOG),
    ]);
    return { count, catalog: parseCatalog(stored?.bytes) ?? [] };
  };
  const { value, error } = useLoaded(load, [store]);
  const isReady = (name: string): boolean =>
    value === undefined ||
    value.count === 0 ||
    value.catalog.some((index) => declaredName(index.name) === name && index.state === "ready");
  return (
    <tr>
      <th scope="row">
        <a class="key" href={hrefOf(place)}>
          {place}
        </a>
      </th>
      <td>
        {error !== undefined ? "unknown" : value === undefined ? "…" : formatCount(value.count)}
      </td>
      <td>
        <p class="actions">
          {info.indexes.map(({ name, unique }) => (
            <span key={name} class={isReady(name) ? "badge" : "badge warn"}>
              {name}
              {unique && ", unique"}
              {!isReady(name) && ", not built yet"}
            </span>
          ))}
        </p>
      </td>
    </tr>
  );
}
