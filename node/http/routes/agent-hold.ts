/** `GET /v1/agent/service/hold/:id`: stays open, and rechecks the service when its caller disconnects. */

import type { Signal } from '../../../shared/async/signal.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { EVENT_STREAM_HEADERS, HOLD_PREFIX } from '../../../shared/http/held-requests.ts';
import { permit } from '../authorize.ts';
import type { Reply, StreamReply, StreamSink } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { getService } from './agent-services.ts';
import { agentOf } from './parts.ts';
import { isVirtual } from './virtual-agent.ts';

const MAX_HELD_REQUESTS = 50_000;
const KEEPALIVE = ': alive\n\n';

export async function holdService(request: HttpRequest): Promise<Reply | StreamReply> {
  request.refuseNamespace();
  const id = request.rest;
  const service = agentOf(request).services().get(id);
  if (service === undefined || isVirtual(request) || !isHold(request, id))
    return getService(request, `hold/${id}`);
  await permit(request, 'agentServiceHold', [service.Service]);
  if (request.context.holds.size >= MAX_HELD_REQUESTS)
    throw new ConsulError('rate-limited', 503, 'The agent has too many held requests.');
  const ended = request.waitSignal();
  ended.throwIfAborted();
  agentOf(request).recheck(id, 'opened');
  return { status: 200, headers: EVENT_STREAM_HEADERS, stream: (out) => hold(request, out, ended) };
}

/** The same path also names the service whose ID begins with `hold/`. */
function isHold(request: HttpRequest, id: string): boolean {
  return request.rawTarget.startsWith(HOLD_PREFIX) && !agentOf(request).services().has(`hold/${id}`);
}

function hold(request: HttpRequest, out: StreamSink, ended: Signal): void {
  const { holds, waits } = request.context;
  const agent = agentOf(request);
  const held = {
    // A caller that has stopped reading would otherwise accumulate output.
    keepalive: () => out.write(KEEPALIVE) || out.abort(),
    end: () => {
      ended.removeEventListener('abort', interrupted);
      holds.delete(held);
      out.end();
    },
  };
  const interrupted = (): void => {
    holds.delete(held);
    if (waits.isClosing) out.end();
    else if (agent.services().has(request.rest)) agent.recheck(request.rest, 'closed');
  };
  holds.add(held);
  out.write(KEEPALIVE);
  if (ended.aborted) interrupted();
  else ended.addEventListener('abort', interrupted);
}
