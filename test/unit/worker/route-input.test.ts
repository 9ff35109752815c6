/** worker/http/route-input: a body that can't change a delete's meaning is harmless. */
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
