/** Opens the per-probe HTTP/2 connection of gRPC and H2PING checks. */

import type { ClientHttp2Session } from 'node:http2';
import { dialError, isDialError, joinHostPort, transportError } from '../../../shared/formats/go-errors.ts';
import { withDefaultWindows } from '../../../shared/node/http2-windows.ts';
import { loadHttp2 } from '../../lib/builtin-http.ts';
import { type DialTarget, dial } from './dial.ts';
import { EofError } from './interruption.ts';
import { isLookupTimeout } from './name-lookup.ts';

const DEADLINE_EXCEEDED = 'context deadline exceeded';

/**
 * Connects, using prior knowledge without TLS. Rejects with Go's error message. The caller must destroy the
 * session.
 */
export async function openSession(target: DialTarget, signal: AbortSignal): Promise<ClientHttp2Session> {
  const authority = new URL(
    `${target.tls === undefined ? 'http' : 'https'}://${joinHostPort(target.host, target.port)}`,
  );
  const socket = await dial({ ...target, protocols: ['h2'] }, signal).catch((cause: unknown) => {
    throw new Error(
      signal.aborted && !isLookupTimeout(cause) ? DEADLINE_EXCEEDED : failureText(target, cause),
      { cause },
    );
  });
  return new Promise((resolve, reject) => {
    const session = loadHttp2().connect(authority, {
      ...withDefaultWindows(),
      createConnection: () => socket,
    });
    const onAbort = () => session.destroy(new Error(DEADLINE_EXCEEDED));
    signal.addEventListener('abort', onAbort, { once: true });
    session.once('connect', () => resolve(session));
    // Keep listening: a later session failure is emitted both here and on the open streams.
    session.on('error', (error) => reject(new Error(failureText(target, error), { cause: error })));
    session.once('close', () => {
      signal.removeEventListener('abort', onAbort);
      reject(new EofError('EOF'));
    });
    if (signal.aborted) onAbort();
  });
}

function failureText(target: DialTarget, error: unknown): string {
  return isDialError(error) ? dialError('tcp', target.host, target.port, error) : transportError(error);
}
