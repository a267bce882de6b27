/** H2PING checks: an HTTP/2 PING is acknowledged. */

import type { ClientHttp2Session } from 'node:http2';
import { messageOf } from '../../../shared/errors.ts';
import { splitHostPort } from '../../../shared/formats/go-errors.ts';
import type { DialSettings } from './dial.ts';
import { openSession } from './http2-session.ts';
import { EofError, markIfInterrupted } from './interruption.ts';
import { isLookupTimeout } from './name-lookup.ts';
import { startTimeLimit } from './time-limit.ts';
import { type CheckProbe, critical, passing } from './types.ts';

export interface H2PingCheckOptions extends DialSettings {
  /** `host:port`. */
  readonly address: string;
  readonly timeoutMs: number;
}

export function h2pingCheck(options: H2PingCheckOptions): CheckProbe {
  const target = splitHostPort(options.address);
  if ('problem' in target)
    return () =>
      Promise.resolve(critical(`Failed to dial to ${options.address}: dial tcp: ${target.problem}`));
  return async (signal) => {
    const limit = startTimeLimit(options.clock, options.timeoutMs, signal);
    let session: ClientHttp2Session | undefined;
    try {
      const { clock, tls, denied } = options;
      session = await openSession({ ...target, clock, tls, denied }, limit.signal);
      await ping(session);
      return passing('HTTP2 ping was successful');
    } catch (error) {
      const text = limit.isOver() && !isLookupTimeout(error) ? 'context deadline exceeded' : messageOf(error);
      const failure = critical(
        session === undefined
          ? `Failed to dial to ${options.address}: ${text}`
          : `Failed to send HTTP2 ping: ${text}`,
      );
      return markIfInterrupted(failure, error);
    } finally {
      session?.destroy();
      limit.release();
    }
  };
}

function ping(session: ClientHttp2Session): Promise<void> {
  return new Promise((resolve, reject) => {
    session.once('close', () => reject(new EofError('EOF')));
    session.ping((error) => (error === null ? resolve() : reject(error)));
  });
}
