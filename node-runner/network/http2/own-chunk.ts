/**
 * Node joins a response's writes of one tick into one HTTP chunk. But the Python client etcd3gw takes each chunk for
 * one message.
 */
import type { ServerResponse } from "node:http";

/** Gives the next write a chunk of its own. Node joins nothing on a corked socket, and still makes one system call. */
export function keepChunksApart({ socket }: ServerResponse): void {
  if (socket === null || socket.writableCorked > 0) return;
  socket.cork();
  process.nextTick(() => socket.uncork());
}
