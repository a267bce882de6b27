/** TCP checks, which pass when a connection succeeds, including the TLS handshake if configured. */

import { once } from 'node:events';
import type { Socket } from 'node:net';
import {
  dialError,
  dialTimeout,
  isConnectionRefused,
  isDialError,
  splitHostPort,
  transportError,
} from '../../../shared/formats/go-errors.ts';
import { type DialSettings, dial } from './dial.ts';
import { closeGracefully } from './graceful-close.ts';
import { markIfInterrupted } from './interruption.ts';
import { isLookupTimeout } from './name-lookup.ts';
import { startTimeLimit } from './time-limit.ts';
import { type CheckProbe, critical, passing } from './types.ts';

export interface TcpCheckOptions extends DialSettings {
  /** `host:port`. */
  readonly address: string;
  readonly timeoutMs: number;
}

export function tcpCheck(options: TcpCheckOptions): CheckProbe {
  const target = splitHostPort(options.address);
  if ('problem' in target) return () => Promise.resolve(critical(`dial tcp: ${target.problem}`));
  const { host, port } = target;
  const { clock, tls, denied } = options;
  const success = passing(`${tls === undefined ? 'TCP' : 'TCP+TLS'} connect ${options.address}: Success`);
  return async (signal) => {
    if (signal.aborted) return critical('cancelled');
    const limit = startTimeLimit(clock, options.timeoutMs, signal);
    let socket: Socket | undefined;
    try {
      socket = await dial({ clock, host, port, denied, tls }, limit.signal);
      // An error after the result would be uncaught without a listener.
      socket.on('error', () => undefined);
      if (tls !== undefined) await once(socket, 'secureConnect', { signal: limit.signal });
      closeGracefully(socket, clock);
      return success;
    } catch (error) {
      socket?.destroy();
      if (limit.signal.aborted && !isLookupTimeout(error)) return critical(dialTimeout('tcp', host, port));
      const isDial = tls === undefined || isDialError(error);
      const failure = critical(isDial ? dialError('tcp', host, port, error) : transportError(error));
      return isConnectionRefused(error) ? { ...failure, isRefused: true } : markIfInterrupted(failure, error);
    } finally {
      limit.release();
    }
  };
}
