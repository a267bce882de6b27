/**
 * Connects to whichever address of a name accepts first (RFC 8305). Node's `autoSelectFamily` abandons an attempt when
 * it starts the next, so a lost SYN or a distant target would fail a check.
 */

import dns, { type LookupAddress } from 'node:dns';
import { connect, type Socket, type TcpNetConnectOpts } from 'node:net';
import type { Clock, Timer } from '../../../shared/env.ts';
import { isLocalAddress } from '../../../shared/instances/local-checks.ts';
import { lookUp } from './name-lookup.ts';

const ATTEMPT_DELAY_MS = 250;

/** Rejects as `lookUp` does, with the signal's reason, or like Node: with an `AggregateError` if several addresses have failed. */
export async function connectToAny(
  options: TcpNetConnectOpts & { readonly host: string },
  clock: Clock,
  signal: AbortSignal,
): Promise<Socket> {
  // The hint avoids useless AAAA queries, but drops `::1` on a machine without another IPv6 address.
  const hints = isLocalAddress(options.host) ? 0 : dns.ADDRCONFIG;
  const addresses = interleaved(await lookUp(options.host, hints, clock, signal));
  // Servers report `::` as their address even if they listen only on IPv4.
  if (options.host === '::') addresses.push('0.0.0.0');
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const attempts: Socket[] = [];
    const errors: Error[] = [];
    let failures = 0;
    let timer: Timer | undefined;
    let isSettled = false;

    function settle(winner: Socket | undefined, error?: unknown): void {
      isSettled = true;
      timer?.cancel();
      signal.removeEventListener('abort', abort);
      for (const socket of attempts) if (socket !== winner) socket.destroy();
      if (winner === undefined) reject(error);
      else resolve(winner);
    }

    function abort(): void {
      settle(undefined, signal.reason);
    }

    function startNext(): void {
      const index = attempts.length;
      const host = addresses[index];
      if (isSettled || host === undefined) return;
      const socket = connect({ ...options, host }).on('close', dropListeners);
      attempts.push(socket);
      socket.once('connect', () => settle(socket));
      socket.on('error', (error) => {
        if (isSettled) return;
        errors[index] = error;
        if (++failures < addresses.length) startNext();
        else settle(undefined, failures === 1 ? error : new AggregateError(errors));
      });
      timer?.cancel();
      if (attempts.length < addresses.length) timer = clock.setTimer(ATTEMPT_DELAY_MS, startNext);
    }

    signal.addEventListener('abort', abort);
    startNext();
  });
}

/** A closed socket survives until a full garbage collection, and its listeners would keep the whole probe with it. */
function dropListeners(this: Socket): void {
  this.removeAllListeners();
}

/** Alternates IPv6 and IPv4, so that a broken family delays the other by one attempt only. */
function interleaved(found: readonly LookupAddress[]): string[] {
  const families = Object.values(Object.groupBy(found, ({ family }) => `IPv${family}`));
  return [...new Set(found.flatMap((_, i) => families.flatMap((family) => family?.[i]?.address ?? [])))];
}
