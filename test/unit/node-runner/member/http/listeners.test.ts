/** Tests that bad input to an HTTP route ends at most that request, never the process. */
import { PassThrough } from "node:stream";
import { Gauge, Registry } from "prom-client";
import { describe, expect, test, vi } from "vitest";
import { serveFetch } from "../../../../../node-runner/member/http/fetch-adapter.ts";
import { memberHealth } from "../../../../../node-runner/member/http/health.ts";
import { metricsRoutes } from "../../../../../node-runner/member/http/routes.ts";
import { refuseUpgrade } from "../../../../../node-runner/network/http2/upgrade.ts";
import type {
  HttpRequest,
  HttpResponse,
} from "../../../../../node-runner/network/http2/http-handler.ts";
import { MemoryServices } from "../../../../support/peers/memory-services.ts";

interface Answer {
  status: number;
  body: string;
  ended: boolean;
}

/** Makes a request without a body, and a recorder of its response. */
function exchangeOf(request: Pick<HttpRequest, "method" | "target">, host = "localhost") {
  const answer: Answer = { status: 0, body: "", ended: false };
  const asked: Partial<HttpRequest> = {
    ...request,
    header: (name) => (name === "host" ? host : undefined),
    receive: () => undefined,
    pause: () => undefined,
    resume: () => undefined,
  };
  const answered: Partial<HttpResponse> & Pick<HttpResponse, "end"> = {
    get isOver() {
      return answer.ended;
    },
    get hasHead() {
      return answer.status !== 0;
    },
    writeHead: (status) => void (answer.status = status),
    write: (body) => {
      answer.body += String(body);
      return true;
    },
    end: (body) => {
      answer.body += body === undefined ? "" : String(body);
      answer.ended = true;
    },
    onDrain: () => undefined,
    onAbort: () => undefined,
  };
  return { request: asked as HttpRequest, response: answered as HttpResponse, answer };
}

describe("serveFetch", () => {
  test.each([
    ["TRACE", "/health", "localhost"],
    ["GET", "/health", "user:password@localhost"],
    ["GET", "/health", "["],
    ["no method", "/health", "localhost"],
  ])("%s %s of %s is malformed (400)", (method, target, host) => {
    const { request, response, answer } = exchangeOf({ method, target }, host);
    const handler = serveFetch(
      () => Promise.reject(new Error("is not reached")),
      () => undefined,
    );
    handler(request, response);
    expect(answer).toMatchObject({ status: 400, ended: true });
  });
});

test.each(["/metrics", "/health"])("an error in %s reaches the listener", async (target) => {
  const registry = new Registry();
  const broken = new Error("the member stops");
  registry.registerMetric(
    new Gauge({ name: "a", help: "b", registers: [], collect: () => raise(broken) }),
  );
  const services = new MemoryServices();
  Object.assign(services.maintenance, { status: () => Promise.reject(broken) });
  const routes = metricsRoutes(memberHealth(services), registry, { health() {}, check() {} });
  const told: unknown[] = [];
  const { request, response, answer } = exchangeOf({ method: "GET", target });
  const printed = vi.spyOn(console, "error").mockImplementation(() => undefined);
  serveFetch(
    (asked) => routes.fetch(asked),
    (error) => told.push(error),
  )(request, response);
  await expect.poll(() => answer.ended).toBe(true);
  expect(answer.status).toBe(500);
  expect(told).toEqual([broken]);
  expect(printed).not.toHaveBeenCalled();
  printed.mockRestore();
});

function raise(error: Error): never {
  throw error;
}

test("a refused upgrade whose connection breaks is over, and nothing more", async () => {
  const socket = new PassThrough();
  refuseUpgrade(socket, 403, "why");
  expect(String(socket.read())).toMatch(/^HTTP\/1\.1 403 Forbidden\r\n(.|\r\n)*\r\n\r\nwhy$/);
  expect(() => socket.emit("error", new Error("read ECONNRESET"))).not.toThrow();
  await expect.poll(() => socket.destroyed).toBe(true);
});
