/** Reads a response's HTTP chunks as the server has framed them. Node's own client joins those that arrive together. */
import { connect } from "node:net";

export interface ChunkedResponse extends Disposable {
  /** The chunks that have arrived whole so far. */
  readonly chunks: readonly string[];
}

export function postForChunks(url: string, body: string, authorization = ""): ChunkedResponse {
  const { hostname, port, host, pathname } = new URL(url);
  const head = [
    `POST ${pathname} HTTP/1.1`,
    `host: ${host}`,
    `content-length: ${Buffer.byteLength(body)}`,
    ...(authorization === "" ? [] : [`authorization: ${authorization}`]),
  ];
  const socket = connect(Number(port), hostname).setEncoding("latin1");
  socket.write(`${head.join("\r\n")}\r\n\r\n${body}`);
  let received = "";
  socket.on("data", (text: string) => (received += text));
  return {
    get chunks() {
      const [, ...rest] = received.split("\r\n\r\n");
      return chunksIn(rest.join("\r\n\r\n"));
    },
    [Symbol.dispose]: () => void socket.destroy(),
  };
}

function chunksIn(text: string): string[] {
  const chunks: string[] = [];
  for (let at = 0; text.includes("\r\n", at);) {
    const start = text.indexOf("\r\n", at) + 2;
    const end = start + Number.parseInt(text.slice(at, start), 16);
    if (!(end > start && end <= text.length)) break;
    chunks.push(text.slice(start, end));
    at = end + 2;
  }
  return chunks;
}
