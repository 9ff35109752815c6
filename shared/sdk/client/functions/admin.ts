/**
 * The types of the functions that every declaration has for the console and the command line. Only the app's code
 * knows its codecs and indexes, so those tools read and write records through these.
 */
import type { EditResult, Edits } from "../collections/edits.ts";
import type { QueryOptions } from "../collections/query.ts";
import type { FunctionDefinition } from "./definitions.ts";

export interface LoggedError {
  /** When it last occurred, in milliseconds since 1970. */
  readonly time: number;
  /** How often this message has occurred. */
  readonly count: number;
  readonly message: string;
  /** The stack's frames. */
  readonly stack: string;
  /** The subject of the caller's token. */
  readonly caller?: string | undefined;
  /** The id that the caller got in place of the message. */
  readonly id?: string | undefined;
}

/** What a function has done since its host woke or started. */
export interface RunCount {
  readonly runs: number;
  /** The elapsed time of those runs. */
  readonly milliseconds: number;
  /** The calls and live runs whose outcome was an error. */
  readonly errors: number;
}

export interface FunctionInfo {
  readonly name: string;
  readonly readOnly: boolean;
  readonly validatesArguments: boolean;
  readonly lastError: Omit<LoggedError, "stack"> | undefined;
  /** Releases before 0.4.0 don't count. */
  readonly count?: RunCount;
}

export interface CollectionInfo {
  readonly name: string;
  /** The arguments of its `Places`. */
  readonly namespaces: string;
  readonly prefix: string;
  readonly hasSchema: boolean;
  readonly indexes: readonly { readonly name: string; readonly unique: boolean }[];
}

export interface RowQuery {
  /** Without it, the records are ordered by ID. */
  readonly index?: string | undefined;
  readonly options: QueryOptions;
  readonly cursor?: string | undefined;
}

export interface Row {
  readonly id: string;
  /** The start of each field, as text. */
  readonly cells: readonly (readonly [field: string, text: string])[];
  /** Why the codec rejects the record. */
  readonly invalid?: string;
}

export interface RecordText {
  /** The record as JSON, or its stored text if the codec rejects it. Absent if it doesn't exist. */
  readonly text?: string;
  readonly revision: number;
  /** Whether JSON loses something of it, such as a `Date` in CBOR. */
  readonly isLossy: boolean;
}

/** The declaration to give to `functionsOf`. A `place` is a collection's whole prefix. */
export interface Admin {
  readonly definitions: {
    readonly "quorate.functions": FunctionDefinition<[], readonly FunctionInfo[]>;
    readonly "quorate.errors": FunctionDefinition<[name: string], readonly LoggedError[]>;
    readonly "quorate.collections": FunctionDefinition<[], readonly CollectionInfo[]>;
    readonly "quorate.rows": FunctionDefinition<
      [place: string, RowQuery],
      { rows: readonly Row[]; cursor: string | undefined }
    >;
    readonly "quorate.record": FunctionDefinition<[place: string, id: string], RecordText>;
    readonly "quorate.edit": FunctionDefinition<[place: string, Edits], EditResult>;
    readonly "quorate.repair": FunctionDefinition<[place: string], void>;
  };
}
