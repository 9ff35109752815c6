/**
 * Builds the HTTP API's OpenAPI 3.1 document from the route table that the app serves. It is written
 * for client generators, which `test/interop/generated-clients.test.ts` runs on it.
 */
import { STORE_NAME } from "../shared/api/stores.ts";
import { assert } from "../shared/base/assert.ts";
import { IDEMPOTENCY_KEY } from "./http/idempotency-key.ts";
import { COMMON_PARAMETERS, KEY_SCHEMA, LEASE_ID_SCHEMA, PARAMETERS } from "./http/params.ts";
import type { Parameter } from "./http/params.ts";
import { REQUEST_HEADERS, RESPONSE_HEADERS, SCHEMAS, schemaOf } from "./json-schemas.ts";
import { ROUTES } from "./routes.ts";
import type { RouteResponse, Route } from "./routes.ts";

/** Errors that any route may return: bad input, no permission, limits, and member failures. */
const COMMON_PROBLEMS = [400, 401, 403, 404, 413, 429, 500, 503, 504];
/** The errors of an idempotency key: its result was too large to keep, or another request has used it. */
const IDEMPOTENCY_PROBLEMS = [409, 422];

const PROBLEM_TYPE = "application/problem+json";
const PROBLEM = schemaOf("Problem");

export interface OpenApi {
  readonly openapi: string;
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
}

interface PlacedParameter extends Parameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly required?: boolean;
}

interface Operation {
  readonly operationId: string;
  readonly tags: readonly string[];
  readonly summary: string;
  readonly description?: string;
  readonly parameters: readonly PlacedParameter[];
  readonly requestBody?: Described & { readonly required: boolean };
  readonly responses: Readonly<Record<string, Described>>;
}

interface Described {
  readonly description: string;
  readonly headers?: object;
  readonly content?: Readonly<Record<string, object>>;
}

/** The routes of one tag have the same path parameter. */
const PATH_PARAMETERS: Partial<Record<Route["tag"], Parameter>> = {
  kv: {
    description:
      "One key, percent-encoded. Clients normalize the path segments . and .., so use a transaction for such keys.",
    schema: KEY_SCHEMA,
  },
  leases: { description: "The lease id: a 64-bit integer in decimal.", schema: LEASE_ID_SCHEMA },
  functions: { description: "The function's name.", schema: { type: "string", minLength: 1 } },
  stores: {
    description: "The store's name.",
    schema: { type: "string", pattern: STORE_NAME.source },
  },
};

let cached: OpenApi | undefined;

export function openApi(): OpenApi {
  cached ??= buildDocument();
  return cached;
}

function buildDocument(): OpenApi {
  const paths: Record<string, Record<string, Operation>> = {};
  for (const route of ROUTES) {
    paths[route.path] = { ...paths[route.path], [route.method]: operationOf(route) };
  }
  return {
    openapi: "3.1.0",
    info: {
      title: "Quorate",
      version: "1",
      description: "A linearizable key-value store over HTTP. Errors are problem JSON (RFC 9457).",
    },
    // A relative URL is also right below a base path or a named store.
    servers: [{ url: "." }],
    security: [{ bearer: [] }],
    paths,
    components: {
      securitySchemes: { bearer: { type: "http", scheme: "bearer", bearerFormat: "JWT" } },
      schemas: SCHEMAS,
    },
  } as OpenApi;
}

function operationOf(route: Route): Operation {
  const { id, tag, summary, description, body } = route;
  return {
    operationId: id,
    tags: [tag],
    summary,
    ...(description !== undefined && { description }),
    parameters: [...pathParameters(route), ...otherParameters(route)],
    ...(body !== undefined && { requestBody: requestBodyOf(body) }),
    responses: responsesOf(route),
  };
}

function pathParameters({ path, tag }: Route): PlacedParameter[] {
  const name = /\{(\w+)\}/.exec(path)?.[1];
  if (name === undefined) return [];
  const parameter = PATH_PARAMETERS[tag];
  assert(parameter !== undefined, "a path parameter is described");
  return [{ name, in: "path", required: true, ...parameter }];
}

function otherParameters({
  parameters,
  headers = [],
  overrides,
  omitted,
}: Route): PlacedParameter[] {
  const all: PlacedParameter[] = [];
  for (const name of parameters) {
    all.push({ name, in: "query", ...PARAMETERS[name], ...overrides?.[name] });
  }
  for (const [name, parameter] of Object.entries(COMMON_PARAMETERS)) {
    all.push({ name, in: "query", ...parameter });
  }
  for (const name of headers) all.push({ name, in: "header", ...REQUEST_HEADERS[name] });
  const hidden = new Set<string>(omitted);
  return all.filter(({ name }) => !hidden.has(name));
}

function requestBodyOf({
  type,
  description,
  ...media
}: NonNullable<Route["body"]>): NonNullable<Operation["requestBody"]> {
  return { description, required: true, content: { [type]: media } };
}

function responsesOf(route: Route): Operation["responses"] {
  const problems = [...COMMON_PROBLEMS, ...route.problems];
  if (route.headers?.includes(IDEMPOTENCY_KEY) === true) problems.push(...IDEMPOTENCY_PROBLEMS);
  const problem = {
    description: "An error, as problem JSON.",
    content: { [PROBLEM_TYPE]: { schema: PROBLEM } },
  };
  // Without a default, a generated client returns nothing for an unexpected status.
  const responses: Record<string, Described> = { default: problem };
  for (const status of problems) responses[status] = problem;
  for (const [status, response] of Object.entries(route.responses)) {
    responses[status] = responseOf(response, { mayBeProblem: status in responses });
  }
  return responses;
}

function responseOf(
  { description, type, schema, headers = RESPONSE_HEADERS }: RouteResponse,
  { mayBeProblem }: { readonly mayBeProblem: boolean },
): Described {
  if (type === undefined) return { description, headers };
  if (!mayBeProblem) return { description, headers, content: { [type]: { schema } } };
  // Some generators read only a status's first content type, so its schema covers both bodies.
  const content = {
    [type]: { schema: { oneOf: [schema, PROBLEM] } },
    [PROBLEM_TYPE]: { schema: PROBLEM },
  };
  return { description, headers, content };
}
