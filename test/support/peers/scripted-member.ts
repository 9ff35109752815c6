/** A fake gRPC member with scripted responses, for cases that real members rarely produce. */
import { createServer } from "node:http2";
import type { IncomingHttpHeaders, ServerHttp2Stream, Settings } from "node:http2";
import { once } from "node:events";
import type { AddressInfo } from "node:net";

/** `path`: `/package.Service/Method`. */
type Handler = (path: string, stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void;

const ANSWER = { ":status": 200, "content-type": "application/grpc" } as const;

export class ScriptedMember implements AsyncDisposable {
  /** Connections so far. */
  connections = 0;
  /** Calls so far. */
  calls = 0;
  address = "";
  readonly #server = createServer();

  static async start(handle: Handler, settings: Settings = {}): Promise<ScriptedMember> {
    const member = new ScriptedMember();
    const server = member.#server;
    server.updateSettings(settings);
    server.on("session", () => {
      member.connections += 1;
    });
    server.on("stream", (stream: ServerHttp2Stream, headers) => {
      member.calls += 1;
      // A client may cancel the call.
      stream.on("error", () => undefined);
      handle(headers[":path"] ?? "", stream, headers);
    });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    member.address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    return member;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.close();
    await once(this.#server, "close");
  }
}

/** Sends one message and keeps the call open. */
export function say(stream: ServerHttp2Stream, message: Uint8Array): void {
  if (!stream.headersSent) stream.respond(ANSWER, { waitForTrailers: true });
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  stream.write(Buffer.concat([head, message]));
}

/** Sends the response of a unary call. */
export function answer(stream: ServerHttp2Stream, message: Uint8Array): void {
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  say(stream, message);
  stream.end();
}

export function refuse(stream: ServerHttp2Stream, status: number, text: string): void {
  const words = { "grpc-status": String(status), "grpc-message": text };
  stream.respond({ ...ANSWER, ...words }, { endStream: true });
}
