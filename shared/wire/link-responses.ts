/**
 * Byte layout of a method's response: [id, method, revision, raftTerm, ...] after the frame's kind.
 * `link-codec.ts` has the enclosing frame. A method's number is its position in `RESPONSES`, so only
 * append to it.
 */
import {
  bytesOf,
  countOf,
  int64Of,
  integerOf,
  isTrue,
  listBy,
  listOf,
  nameOf,
  objectOf,
  optional,
  textOfField,
  uint64Of,
} from "./cbor-fields.ts";
import type { Fields, Shape } from "./cbor-fields.ts";
import {
  RESULTS,
  encodeKeyValue,
  encodeOpResult,
  encodeOptional,
  encodeRangeResult,
} from "./link-values.ts";
import type { LinkResponse, LinkResponseOf, LinkMethod, Member } from "./link.ts";

export const HEADER = { revision: countOf, raftTerm: countOf };

const RANGE = { key: bytesOf, rangeEnd: bytesOf };

const MEMBER = {
  id: uint64Of,
  name: textOfField,
  peerUrls: listBy(textOfField),
  clientUrls: listBy(textOfField),
  isLearner: isTrue,
};

const METERED = { busyMilliseconds: optional(countOf) };

const rangesOf = optional(listBy((range) => objectOf(RANGE, listOf(range))));

/** The fields of each method's response, in the order of the method numbers. */
const RESPONSES = {
  range: {
    ...RESULTS.range,
    ageMilliseconds: optional(countOf),
    byLease: optional(isTrue),
    expiries: optional(listBy(countOf)),
    ...METERED,
  },
  put: { ...RESULTS.put, ...METERED },
  deleteRange: { ...RESULTS.deleteRange, ...METERED },
  txn: { ...RESULTS.txn, ...METERED },
  compact: {},
  leaseGrant: { id: int64Of, ttlSeconds: integerOf },
  leaseRevoke: {},
  leaseKeepAlive: { ttlSeconds: listBy(integerOf) },
  leaseTimeToLive: { ttlSeconds: integerOf, grantedTtlSeconds: integerOf, keys: listBy(bytesOf) },
  leases: { ids: listBy(int64Of) },
  memberList: { members: listBy((member) => objectOf(MEMBER, listOf(member))) },
  status: {
    leader: uint64Of,
    raftIndex: countOf,
    raftAppliedIndex: countOf,
    dbSize: countOf,
    dbSizeInUse: countOf,
    dbSizeQuota: integerOf,
    isLearner: isTrue,
    errors: listBy(textOfField),
    timeMilliseconds: optional(countOf),
  },
  run: { outcome: bytesOf, reads: rangesOf, sharedPart: optional(bytesOf), checked: rangesOf },
} satisfies Record<LinkMethod, Shape>;

export const LINK_METHODS = Object.keys(RESPONSES) as readonly LinkMethod[];

/** Encodes the fields that follow the header. */
export function encodeResponse(response: LinkResponse): unknown[] {
  const items = ownItems(response);
  const { method, busyMilliseconds } = response as LinkResponseOf<"put">;
  if (busyMilliseconds === undefined) return items;
  // It is the last field, so absent ones before it are undefined. Release 0.1.0 refuses a null there.
  return Object.keys(RESPONSES[method]).map((name, place) =>
    name in METERED ? busyMilliseconds : items[place],
  );
}

function ownItems(response: LinkResponse): unknown[] {
  switch (response.method) {
    case "range":
      return [...encodeRangeResult(response), ...optionalItems(response)];
    case "put":
      return [encodeOptional(response.previous)];
    case "deleteRange":
      return [response.deleted, response.previous.map(encodeKeyValue)];
    case "txn":
      return [response.succeeded, response.results.map(encodeOpResult)];
    case "compact":
    case "leaseRevoke":
      return [];
    case "leaseGrant":
      return [response.id, response.ttlSeconds];
    case "leaseKeepAlive":
      return [response.ttlSeconds];
    case "leaseTimeToLive":
      return [response.ttlSeconds, response.grantedTtlSeconds, response.keys];
    case "leases":
      return [response.ids];
    case "memberList":
      return [response.members.map(encodeMember)];
    case "status":
      return [
        response.leader,
        response.raftIndex,
        response.raftAppliedIndex,
        response.dbSize,
        response.dbSizeInUse,
        response.dbSizeQuota,
        response.isLearner,
        response.errors,
        response.timeMilliseconds,
      ];
    case "run": {
      const { outcome, reads, sharedPart, checked = [] } = response;
      if (reads === undefined) return [outcome];
      const items = (ranges: typeof reads) => ranges.map(({ key, rangeEnd }) => [key, rangeEnd]);
      return [outcome, items(reads), ...(sharedPart ? [sharedPart, items(checked)] : [])];
    }
  }
}

/** The age is rounded up, so that it never understates staleness. */
function optionalItems({
  ageMilliseconds: age,
  byLease,
  expiries,
}: LinkResponseOf<"range">): unknown[] {
  if (expiries) return [age === undefined ? null : Math.ceil(age), null, expiries];
  if (age === undefined) return [];
  return byLease === true ? [Math.ceil(age), true] : [Math.ceil(age)];
}

function encodeMember(member: Member): unknown[] {
  const { id, name, peerUrls, clientUrls, isLearner } = member;
  return [id, name, peerUrls, clientUrls, isLearner];
}

/** `fields`: [method, revision, raftTerm, ...response]. */
export function responseOf(fields: Fields): LinkResponse {
  const method = nameOf(fields[0], LINK_METHODS, "method");
  const header = objectOf(HEADER, fields, 1);
  return { method, header, ...objectOf(RESPONSES[method], fields, 3) } as LinkResponse;
}
