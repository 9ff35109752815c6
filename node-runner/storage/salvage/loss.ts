/** The ways in which a salvaged state may differ from the member's, which the operator is told. */
import type { Bytes } from "../../../shared/base/bytes.ts";

export type Loss =
  /** The key is left out, because its newest version is damaged or can't be told. */
  | { readonly kind: "key"; readonly key: Bytes; readonly revision: number }
  /** A later change had replaced this damaged version. */
  | { readonly kind: "version"; readonly key: Bytes; readonly revision: number }
  /** The key keeps an intact value, but a later change may be lost. */
  | { readonly kind: "unconfirmed"; readonly key: Bytes }
  /** Changes of keys in this closed range may be lost with their names. An absent bound is open. */
  | { readonly kind: "range"; readonly first: Bytes | undefined; readonly last: Bytes | undefined }
  /** The key's lease is damaged, and was granted again. */
  | { readonly kind: "lease"; readonly key: Bytes; readonly ttlSeconds: number }
  /** The log has a write to these keys whose outcome may depend on what is lost. */
  | { readonly kind: "write"; readonly key: Bytes; readonly rangeEnd: Bytes }
  | { readonly kind: "warning"; readonly text: string };

export type ReportLoss = (loss: Loss) => void;
