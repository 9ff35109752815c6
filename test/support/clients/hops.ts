/** Hops between a client and a test member, which may change, hold or drop the client's frames. */
import type { Bytes } from "../../../shared/base/bytes.ts";
import type { TestMember } from "../../../shared/sdk/testing/index.ts";
import { decodeCallBatch, encodeCallFrame, joinFrames } from "../../../shared/wire/link-codec.ts";
import type { LinkCallFrame } from "../../../shared/wire/link.ts";

export type Hop = (frames: LinkCallFrame[], pass: (frames: LinkCallFrame[]) => void) => void;

/** Puts a hop before the member, which gets each batch of the member's next `sockets` sockets. */
export function interpose(member: TestMember, hop: Hop, sockets = Infinity): void {
  const open = member.openSocket.bind(member);
  let left = sockets;
  member.openSocket = () => {
    const socket = open();
    left -= 1;
    if (left < 0) return socket;
    const send = socket.send.bind(socket);
    const pass = (frames: LinkCallFrame[]): void => send(joinFrames(frames.map(encodeCallFrame)));
    socket.send = (data: Bytes | string) =>
      typeof data === "string" ? send(data) : hop(decodeCallBatch(data), pass);
    // The client's close doesn't get through either, so the member reads on.
    socket.close = () => undefined;
    return socket;
  };
}

/** What an edge or a member of release 0.3.0 makes of a client's frames. */
export const oldRelease: Hop = (frames, pass) =>
  pass(
    frames.map((frame) => {
      if (frame.kind === "hello") return { ...frame, asksForOrder: undefined };
      if (frame.kind !== "call" || frame.identity === undefined) return frame;
      const { client, sequence, floor } = frame.identity;
      return { ...frame, identity: { client, sequence, floor } };
    }),
  );
