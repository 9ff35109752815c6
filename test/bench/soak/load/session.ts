/** What the load needs of a client library, so that Quorate and etcd get the same load. */

export interface QuorateTarget {
  readonly api: "quorate";
  /** The edges' URLs. */
  readonly addresses: readonly string[];
  /** If it is set, the clients connect to these members, and only the app that fills and churns uses an edge. */
  readonly members?: { readonly endpoints: readonly string[]; readonly token: string };
  readonly project: string;
  readonly jwtKeys: string;
}

export type Target =
  | QuorateTarget
  | { readonly api: "etcd"; readonly addresses: readonly string[] };

export interface SessionOptions {
  readonly address: string;
  /** The key that the client watches, and attaches to its lease. It is also the client's name. */
  readonly ownKey: string;
  /** Receives the key's version for each put that the watch delivers. */
  readonly onVersion: (version: number) => void;
  /** Hears that the lease or the watch has ended. */
  readonly onLoss: (what: "lease" | "watch", reason: unknown) => void;
}

/** One connection with a lease and a watch. */
export interface Session {
  isConnected(): boolean;
  get(key: string): Promise<string | undefined>;
  put(key: string, value: string): Promise<unknown>;
  putOwnKey(): Promise<unknown>;
  /** Revokes the lease, and disconnects. */
  leave(): Promise<void>;
}

export interface Driver {
  open(options: SessionOptions): Promise<Session>;
  putMany(entries: readonly (readonly [string, string])[]): Promise<unknown>;
  /** Uses each kind of short-lived thing once, under this new name. */
  churn(name: string): Promise<unknown>;
}

export const SHORT_TTL_SECONDS = 5;
