/** Finds the app's code for a collection: in the store's declaration, or in the file that `--module` names. */
import { RpcError } from "../../../../shared/api/errors.ts";
import type { Bytes } from "../../../../shared/base/bytes.ts";
import type { Admin, CollectionInfo } from "../../../../shared/sdk/client/functions/admin.ts";
import { functionsOf } from "../../../../shared/sdk/client/functions/client.ts";
import type { FunctionClient } from "../../../../shared/sdk/client/functions/client.ts";
import type { Functions } from "../../../../shared/sdk/client/functions/functions.ts";
import type {
  Collection,
  CollectionDefinition,
} from "../../../../shared/sdk/client/collections/collection.ts";
import type { Declaration } from "../../../../shared/sdk/client/collections/declaration.ts";
import { Places } from "../../../../shared/sdk/client/collections/places.ts";
import type { Store } from "../../../../shared/sdk/client/store/store.ts";
import type { ClusterClient } from "../../../network/client/cluster-client.ts";
import { storeOf, storeOn } from "../../../network/client/store-of.ts";
import { CommandFailure, EXIT } from "../../command.ts";
import type { ParsedArgs } from "../../command.ts";
import { loadAppModule } from "../../input/app-module.ts";
import { targetOf } from "../../target/target.ts";

const REMEDY =
  "add it to defineFunctions and deploy, or pass --module with the file that exports it";
/** A call may write hundreds of records, or wait for an index. */
const CALL_MILLISECONDS = 60_000;

export function functionCallOptions(parsed: ParsedArgs): { timeoutMilliseconds: number } {
  const isSet = parsed.has("command-timeout");
  return {
    timeoutMilliseconds: isSet ? parsed.milliseconds("command-timeout") : CALL_MILLISECONDS,
  };
}

export function noCollectionAt(prefix: string): CommandFailure {
  const text = `there is no collection at ${JSON.stringify(prefix)}: pass its whole prefix, such as tasks/`;
  return new CommandFailure(text, EXIT.failed);
}

/** `wanted` is the collection's name in the declaration, or its whole prefix. */
export async function declaredCollection(
  client: ClusterClient,
  parsed: ParsedArgs,
  wanted: string,
): Promise<{ admin: FunctionClient<Admin>; info: CollectionInfo; place: string }> {
  const { isEdge } = await targetOf(parsed);
  if (!isEdge) {
    throw new CommandFailure(
      "members don't know a collection's indexes: pass --edge with your Worker's URL, or --module with the file that exports the collection",
    );
  }
  const admin = functionsOf<Admin>(await storeOf(client), functionCallOptions(parsed));
  const collections = await admin["quorate.collections"]().catch((error: unknown) => {
    if (error instanceof RpcError && error.status === "unimplemented") return [];
    throw error;
  });
  for (const info of collections) {
    const places = new Places(info.namespaces, info.prefix);
    if (wanted === info.name || wanted === places.pattern) {
      if (!places.hasWildcard) return { admin, info, place: places.pattern };
      throw new CommandFailure(
        `${info.name} is in many namespaces: pass ${places.pattern} with a name for each *`,
      );
    }
    if (places.includes(wanted)) return { admin, info, place: wanted };
  }
  const known = collections.map(
    ({ name, namespaces, prefix }) => `${name} (${namespaces}${prefix})`,
  );
  const text = `the store declares no collection ${JSON.stringify(wanted)}: ${REMEDY}. It has: ${known.join(", ") || "none"}`;
  throw new CommandFailure(text, EXIT.failed);
}

/** `wanted` is the name of the module's export, or a whole prefix, which may begin with a namespace. */
export async function exportedCollection(
  path: string,
  wanted: string,
): Promise<{ collection: Collection<unknown>; namespace: string }> {
  const exports = await loadAppModule(path);
  const named = exports[wanted];
  if (isCollection(named)) return { collection: named, namespace: "" };
  const collections = Object.values(exports).filter(isCollection);
  const [longest] = collections
    .filter((each) => wanted.endsWith(each.prefix))
    .sort((a, b) => b.prefix.length - a.prefix.length);
  if (longest !== undefined)
    return { collection: longest, namespace: wanted.slice(0, -longest.prefix.length) };
  const others = collections.map((each) => each.prefix).join(", ") || "none";
  throw new CommandFailure(`${path} exports no collection for ${wanted}; it has: ${others}`);
}

/** Returns all collections that a module exports, by themselves or in the result of `defineFunctions`. */
export async function exportedDefinitions(path: string): Promise<CollectionDefinition[]> {
  const definitions = Object.values(await loadAppModule(path)).flatMap(
    (value): CollectionDefinition[] => {
      if (isCollection(value)) {
        return [
          {
            kind: "collection",
            declared: declarationOf(value),
            places: new Places("", value.prefix),
          },
        ];
      }
      const { upkeep } = Object(value) as Partial<Functions>;
      return upkeep?.collections instanceof Map ? [...upkeep.collections.values()] : [];
    },
  );
  if (definitions.length > 0) return definitions;
  throw new CommandFailure(
    `${path} exports no collection: name the file with your collections or with defineFunctions`,
  );
}

/** Like `exportedCollection`, for a command that writes: `subtasks/` must not pass for `tasks/`. */
export async function writableCollection(
  path: string,
  wanted: string,
): ReturnType<typeof exportedCollection> {
  const { collection, namespace } = await exportedCollection(path, wanted);
  if (/\*|[\p{L}\p{N}]$/u.test(namespace)) {
    const fault = `${wanted} would be ${collection.prefix} in the namespace ${JSON.stringify(namespace)}`;
    throw new CommandFailure(`${fault}: name one namespace, which ends with a separator such as /`);
  }
  return { collection, namespace };
}

/** Returns what an exported collection declares, for the command's own copy of the client to write with. */
export function declarationOf(collection: Collection<unknown>): Declaration<unknown> {
  if (typeof collection.inEach === "function") return collection.inEach("").declared;
  throw new CommandFailure(
    "--module imports a release of quorate before 0.3.0: upgrade that project",
  );
}

/** A module has its own copy of the client, and so its own classes. */
function isCollection(value: unknown): value is Collection<unknown> {
  const candidate = Object(value) as Partial<Collection<unknown>>;
  return typeof candidate.prefix === "string" && typeof candidate.in === "function";
}

/** Returns the store over the link, since gRPC can't write a record with a TTL. */
export async function linkStoreOf(client: ClusterClient): Promise<Store<Bytes>> {
  const { caller } = await client.link();
  return caller === undefined ? storeOf(client) : storeOn({ caller });
}
