/** Sends an HTTP request, and disconnects at a chosen moment. */

import { connect } from 'node:net';
import type { Dice } from '../../../fuzz/dice.ts';
import type { Request } from '../../../fuzz/http-inputs.ts';
import { destroyAtDeadline, pace } from '../../../timing.ts';

export const MOMENTS = ['in-request', 'before-response', 'in-response', 'after-response'] as const;

export interface Disconnect {
  readonly moment: (typeof MOMENTS)[number];
  /** How much of the request or response is transferred, 0 to 1. */
  readonly fraction: number;
  /** How long the client then stays connected without reading. */
  readonly lingerMs: number;
  readonly isReset: boolean;
}

export interface Exchange extends Request {
  readonly port: number;
  readonly token: string;
  /** The approximate size of the response. */
  readonly responseBytes: number;
}

export interface Received {
  /** 0 if the response had not begun. */
  readonly status: number;
  readonly bytes: number;
}

const HANG_MS = 20_000;

export function randomDisconnect(dice: Dice, maxLingerMs: number): Disconnect {
  return {
    moment: dice.one(MOMENTS),
    fraction: dice.below(1000) / 1000,
    lingerMs: dice.below(dice.one([2, maxLingerMs / 8, maxLingerMs])),
    isReset: dice.chance(0.5),
  };
}

export async function abandon(
  { body = Buffer.alloc(0), method, port, responseBytes, target, token }: Exchange,
  { fraction, isReset, lingerMs, moment }: Disconnect,
): Promise<Received> {
  const head = [
    `${method} ${target} HTTP/1.1`,
    'Host: 127.0.0.1',
    `X-Consul-Token: ${token}`,
    `Content-Length: ${body.length}`,
    `Connection: ${moment === 'after-response' ? 'close' : 'keep-alive'}`,
  ];
  const request = Buffer.concat([Buffer.from(`${head.join('\r\n')}\r\n\r\n`), body]);
  const received = { status: 0, bytes: 0 };
  const socket = connect(port, '127.0.0.1');
  destroyAtDeadline(socket, HANG_MS);
  await new Promise<unknown>((reached) => {
    socket.on('error', reached).on('close', reached);
    if (moment === 'in-request') socket.write(request.subarray(0, fraction * request.length), reached);
    else if (moment === 'before-response') socket.write(request, reached);
    else {
      socket.write(request);
      socket.on('data', (chunk: Buffer) => {
        received.status ||= Number(chunk.toString('latin1', 9, 12));
        received.bytes += chunk.length;
        const isEnough = received.status !== 200 || received.bytes > fraction * responseBytes;
        if (moment === 'in-response' && isEnough) reached(socket.pause());
      });
    }
  });
  if (!socket.destroyed) await pace(lingerMs);
  if (isReset && socket.readyState === 'open') socket.resetAndDestroy();
  else socket.destroy();
  return received;
}
