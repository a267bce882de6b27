/** Warns that a session in Consul belongs to one agent. */

import { warningHeaders } from '../../../../shared/http/warning-header.ts';
import type { UpstreamResponse } from '../../../http/message.ts';
import type { PoolRequest } from '../../../upstream/request.ts';
import { bodyValue, goField } from '../json-members.ts';

const BOUND_SESSION =
  'The session depends on one Consul agent, which the gateway chose, and ends when that agent leaves or fails. Set Node to choose it.';

/** For `session/create`. */
export function withSessionWarning({ body }: PoolRequest, response: UpstreamResponse): UpstreamResponse {
  if (response.status !== 200 || body.kind === 'stream') return response;
  if (body.kind === 'bytes' && goField(bodyValue(body.bytes), 'Node')) return response;
  return { ...response, headers: [...response.headers, ...warningHeaders([BOUND_SESSION])] };
}
