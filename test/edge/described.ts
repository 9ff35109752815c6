/**
 * Validates every response of a suite against the OpenAPI document: its status, content type and
 * JSON. It also validates the JSON body of every successful request.
 */
import { SCHEMAS } from "../../worker/json-schemas.ts";
import { openApi } from "../../worker/openapi.ts";

/** The subset of JSON Schema that the document uses. */
interface Schema {
  readonly $ref?: string;
  readonly type?: string | readonly string[];
  readonly enum?: readonly unknown[];
  readonly required?: readonly string[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly oneOf?: readonly Schema[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minLength?: number;
  readonly pattern?: string;
  readonly minProperties?: number;
  readonly maxProperties?: number;
}

type Content = Readonly<Record<string, { readonly schema?: Schema }>> | undefined;

const typeOf = (value: unknown): string => {
  if (value === null) return "null";
  if (Array.isArray(value)) return "array";
  return Number.isInteger(value) ? "integer" : typeof value;
};

/** The place where `value` violates the schema or has undescribed fields. Undefined if it conforms. */
export function misfit(value: unknown, schema: Schema, path = "it"): string | undefined {
  if (schema.$ref !== undefined) {
    const name = schema.$ref.replace("#/components/schemas/", "");
    return misfit(value, (SCHEMAS as Readonly<Record<string, Schema>>)[name] ?? {}, path);
  }
  if (schema.oneOf !== undefined) {
    const misfits = schema.oneOf.map((each) => misfit(value, each, path));
    return misfits.filter((each) => each === undefined).length === 1 ? undefined : misfits.join();
  }
  const { type = [], minimum = Number.NEGATIVE_INFINITY } = schema;
  const types = [type].flat();
  if (types.length > 0 && !types.includes(typeOf(value))) return `${path} is no ${types.join()}`;
  if (schema.enum?.includes(value) === false) return `${path} is none of ${schema.enum.join()}`;
  if (typeof value === "number" && value < minimum) return `${path} is below ${minimum}`;
  const { maximum = Number.POSITIVE_INFINITY, minLength = 0, pattern = "" } = schema;
  if (typeof value === "number" && value > maximum) return `${path} is above ${maximum}`;
  if (typeof value === "string" && value.length < minLength) return `${path} is too short`;
  if (typeof value === "string" && !new RegExp(pattern).test(value)) {
    return `${path} doesn't match ${pattern}`;
  }
  if (Array.isArray(value)) {
    const items = schema.items ?? {};
    const misfits = value.map((each, position) => misfit(each, items, `${path}[${position}]`));
    return misfits.find((each) => each !== undefined);
  }
  if (typeof value !== "object" || value === null) return undefined;
  const names = Object.keys(value);
  const { required = [], properties = {}, minProperties = 0, maxProperties = 99 } = schema;
  const missing = required.find((name) => !names.includes(name));
  if (missing !== undefined) return `${path}.${missing} is missing`;
  if (names.length < minProperties || names.length > maxProperties)
    return `${path} has ${names.join()}`;
  for (const [name, member] of Object.entries(value)) {
    const known = properties[name];
    if (known === undefined) return `${path}.${name} isn't described`;
    const found = misfit(member, known, `${path}.${name}`);
    if (found !== undefined) return found;
  }
  return undefined;
}

/** The document's path template for a request's path. Undefined if there is none. */
function templateOf({ pathname, searchParams }: URL, verb: string): string | undefined {
  // The document describes the read of one key only in its form with a path.
  if (/^\/kv\/?$/.test(pathname))
    return verb === "get" && searchParams.has("key") ? "/kv/{key}" : "/kv";
  if (pathname.startsWith("/kv/")) return "/kv/{key}";
  if (/^\/lease\/[^/]+$/.test(pathname)) return "/lease/{id}";
  if (/^\/lease\/[^/]+\/keepalive$/.test(pathname)) return "/lease/{id}/keepalive";
  return Object.hasOwn(openApi().paths, pathname) ? pathname : undefined;
}

/** Throws if the document doesn't describe the response. */
export async function checkDescribed(
  url: string,
  { method = "GET", body }: Pick<RequestInit, "method" | "body">,
  response: Response,
): Promise<void> {
  const verb = method === "HEAD" ? "get" : method.toLowerCase();
  const template = templateOf(new URL(url), verb);
  const operation = template === undefined ? undefined : openApi().paths[template]?.[verb];
  // The app responds with 404 to methods and paths that the document doesn't list.
  if (operation === undefined) return;
  const answer = operation.responses[`${response.status}`];
  const what = `${method} ${template} answered ${response.status}`;
  if (answer === undefined) throw new Error(`${what}, which the document doesn't name`);
  const type = response.headers.get("content-type")?.replace(/;.*$/, "");
  // Only a request that the document omits gets a listing in this form.
  if (template === "/kv" && type === "application/x-ndjson") return;
  const types = Object.keys(answer.content ?? {});
  if (type === undefined ? types.length > 0 : !types.includes(type)) {
    throw new Error(`${what} as ${type}; the document says ${types.join(", ")}`);
  }
  const schemaIn = (content: Content, contentType: string): Schema | undefined =>
    content?.[contentType]?.schema;
  const given = schemaIn(answer.content, type ?? "");
  const found =
    given === undefined || type?.endsWith("json") !== true || method === "HEAD"
      ? undefined
      : misfit(await response.clone().json(), given);
  if (found !== undefined) throw new Error(`${what}, where the document is wrong: ${found}`);
  const taken = schemaIn(operation.requestBody?.content, "application/json");
  if (taken === undefined || !response.ok || typeof body !== "string") return;
  const sent = misfit(JSON.parse(body.replace(/^\uFEFF/, "")), taken);
  if (sent !== undefined) throw new Error(`${what} to what the document doesn't have: ${sent}`);
}
