/** Lets a test delay, drop or count the events that a client gets from its socket. */
import type { SocketLike } from "../../../shared/transport/platform.ts";

interface SocketEvent {
  readonly type: string;
  readonly data?: unknown;
}

/**
 * Changes the socket in place, and returns it. A listener that is added from now on gets an event only
 * when `intercept` calls `deliver`.
 */
export function interceptEvents<Socket extends SocketLike>(
  socket: Socket,
  intercept: (event: SocketEvent, deliver: () => void) => void,
): Socket {
  type Listen = (type: string, listener: (event: object) => void) => void;
  const listen = socket.addEventListener.bind(socket) as Listen;
  const addEventListener: Listen = (type, listener) =>
    listen(type, (event) => intercept({ ...event, type }, () => listener(event)));
  return Object.assign(socket, { addEventListener });
}
