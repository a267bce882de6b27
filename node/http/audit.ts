/** Audit log entries in Consul Enterprise's format: one line per API request, with caller and status. */

import type { Clock } from '../../shared/env.ts';
import type { Incoming } from './message.ts';
import type { HttpRequest } from './request.ts';
import { maskedUrl, peerOf } from './request-log.ts';

/**
 * Call at the start of a request, since the token may be deleted by its end.
 * @returns a callback that logs the final status
 */
export function beginAudit(
  sink: (line: string) => void,
  clock: Clock,
  request: HttpRequest,
  incoming: Incoming,
): (status: number) => void {
  const timestamp = new Date(clock.nowMs()).toISOString();
  const auth = authOf(request);
  return async (status) => {
    const created = new Date(clock.nowMs()).toISOString();
    // Only an accessor ID succeeds there, and the log must show which token has changed.
    const hasAccessor = status === 200 && request.path.startsWith('/v1/acl/token/');
    const event = {
      created_at: created,
      event_type: 'audit',
      payload: {
        version: '1',
        type: 'HTTPEvent',
        timestamp,
        auth: await auth,
        request: {
          operation: request.method,
          endpoint: maskedUrl(incoming.url ?? '', hasAccessor ? (path) => path : undefined),
          remote_addr: peerOf(incoming),
          // Set by gateways and proxies. Only the last address was observed by the direct peer.
          forwarded_for: request.header('x-forwarded-for'),
          user_agent: request.header('user-agent'),
          host: request.header('host'),
        },
        response: { status },
        stage: 'OperationComplete',
      },
    };
    sink(`${JSON.stringify(event)}\n`);
  };
}

/** The accessor ID is '' for an unknown token and when ACLs are disabled. */
async function authOf(request: HttpRequest): Promise<{ accessor_id: string; user?: string | undefined }> {
  try {
    const { accessor, user } = await request.context.dependencies.callers(request.token());
    return { accessor_id: accessor, user };
  } catch {
    // The request handler reports the token error.
    return { accessor_id: '' };
  }
}
