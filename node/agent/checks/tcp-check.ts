/** TCP checks, which pass when a connection succeeds, including the TLS handshake if configured. */

import type { Clock } from '../../../shared/env.ts';
import {
  dialError,
  dialTimeout,
  isDialError,
  splitHostPort,
  transportError,
} from '../../../shared/go-errors.ts';
import { type DialSettings, dial } from './dial.ts';
import { startTimeLimit } from './time-limit.ts';
import { type CheckProbe, type CheckResult, critical, passing } from './types.ts';

export interface TcpCheckOptions extends DialSettings {
  readonly clock: Clock;
  /** `host:port`. */
  readonly address: string;
  readonly timeoutMs: number;
}

export function tcpCheck(options: TcpCheckOptions): CheckProbe {
  const target = splitHostPort(options.address);
  if ('problem' in target) return () => Promise.resolve(critical(`dial tcp: ${target.problem}`));
  const { host, port } = target;
  const { tls, denied } = options;
  const kind = tls === undefined ? 'TCP' : 'TCP+TLS';
  return (signal) =>
    new Promise<CheckResult>((resolve) => {
      const limit = startTimeLimit(options.clock, options.timeoutMs, signal);
      const socket = dial({ host, port, denied, tls });
      const end = (result: CheckResult) => {
        limit.release();
        socket.destroy();
        resolve(result);
      };
      socket.once(tls === undefined ? 'connect' : 'secureConnect', () =>
        end(passing(`${kind} connect ${options.address}: Success`)),
      );
      // Keep listening after the result: a late error without a listener would be uncaught.
      socket.on('error', (error) =>
        end(
          critical(
            tls === undefined || isDialError(error)
              ? dialError('tcp', host, port, error)
              : transportError(error),
          ),
        ),
      );
      limit.signal.addEventListener('abort', () => end(critical(dialTimeout('tcp', host, port))), {
        once: true,
      });
      if (limit.signal.aborted) end(critical('cancelled'));
    });
}
