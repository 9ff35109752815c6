/** worker/http/route-input: which bodies change the meaning of a delete or an increment. */
import { expect, test } from "vitest";
import { urlWithBody } from "../../../worker/http/route-input.ts";

async function queryOf(path: string, body: string): Promise<string> {
  const request = new Request(`http://127.0.0.1${path}`, { method: "DELETE", body });
  return new URL(await urlWithBody(request, ["to", "previous"])).searchParams.toString();
}

test.each(['{"previous":"page-1"}', '{"previous":{}}', '{"previous":7}', "{id: 1}"])(
  "the delete of a key ignores the record %s",
  async (body) => expect(await queryOf("/kv/page-2", body)).toBe(""),
);

test("a flag is honored, and a range's end that can't be read is refused", async () => {
  expect(await queryOf("/kv/a", '{"previous":true}')).toBe("previous=true");
  await expect(queryOf("/kv?from=a", "{to: b}")).rejects.toThrow("not valid JSON");
});

test("the delete of a key ignores text that mentions a range's end", async () => {
  expect(await queryOf("/kv/a", "{to: ada}")).toBe("");
});

async function incrementOf(query: string, body: string): Promise<string> {
  const request = new Request(`http://127.0.0.1/increment?${query}`, { method: "POST", body });
  return new URL(await urlWithBody(request, ["key", "by", "ttl"])).searchParams.toString();
}

test.each([
  '{"event":"paid","amount":1999}',
  '{"name":"LCP","value":1250.5}',
  '{"key":"PROJ-7"}',
  '{"key":"PROJ-7","value":3}',
  '{"key":{"id":7},"by":42,"event":"moved"}',
  '{"by":"ada"}',
  '{"by":{"id":7}}',
  '{"by":"5f3a","event":"moved"}',
  '{"domain":"example.com","ttl":300}',
  '{"value":"v=spf1","ttl":300}',
  '{"event":"a","amount":2}\n{"event":"b"}',
  '[{"url":"/?a=1&ttl=5&b=2"}]',
  "event=paid&amount=1999&ttl=5",
])("an increment ignores the event %s", async (body) => {
  expect(await incrementOf("key=n", body)).toBe("key=n");
});

test.each([
  ["key=n", '{"ttl":60}', "key=n&ttl=60"],
  ["key=n", '{"ttl":60,"timeout":1000}', "key=n&ttl=60"],
  ["key=n", "encoding=utf8&ttl=60", "key=n&ttl=60"],
  ["key=n", '{"by":null,"ttl":60}', "key=n&ttl=60"],
  ["key=n", '{"by":"-2","ttl":60,"reason":"x"}', "key=n&by=-2&ttl=60"],
  ["key=7", '{"key":7,"ttl":60,"reason":"x"}', "key=7&ttl=60"],
  ["", '{"key":"n","ttl":60,"reason":"x"}', "key=n&ttl=60"],
  ["key=n&by=1", '{"by":42,"event":"moved"}', "key=n&by=1"],
])("an increment with the query %j and the body %s means %s", async (query, body, meant) => {
  expect(await incrementOf(query, body)).toBe(meant);
});

test.each([
  '{"delta":5}',
  '{"amount":5,"ttl":9}',
  '{"by":1.5}',
  '{"key":"m","by":2}',
  "{by: 2}",
  "{note: x, by: -2}",
])("an increment refuses the mistaken parameters %s", (body) =>
  expect(incrementOf("key=n", body)).rejects.toMatchObject({ status: 400 }),
);
