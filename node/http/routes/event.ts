/** `/v1/event/*`: fires user events and lists those that this agent has received. */

import { until } from '../../../shared/env.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import type { UserEvent } from '../../../shared/model/user-event.ts';
import { aclNotFound } from '../../acl/caller-resolver.ts';
import { filterByAcl } from '../authorize.ts';
import { durationOr } from '../read-options.ts';
import { errorReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { callOptions } from './parts.ts';

/** Far above the gossip payload limit. Larger bodies are rejected without buffering. */
const MAX_BODY_BYTES = 64 * 1024;
/** The default and maximum wait, independent of the settings for other blocking queries. */
const MAX_WAIT_MS = 600_000;

export const eventHandlers = { eventFire: fire, eventList: list };

async function fire(request: HttpRequest): Promise<Reply> {
  const { query, rest: name } = request;
  if (name === '') throw badRequest('Missing name');
  const tooLarge = `Request body too large, max size: ${MAX_BODY_BYTES} bytes.`;
  const body = await request.body(MAX_BODY_BYTES, () => tooLarge);
  const event = {
    name,
    payload: body.length === 0 ? null : body,
    nodeFilter: query.text('node'),
    serviceFilter: query.text('service'),
    tagFilter: query.text('tag'),
  };
  const { agent } = request.context.dependencies;
  try {
    return jsonReply(eventJson(await agent.fireEvent(event, callOptions(request))), request.isPretty);
  } catch (error) {
    // On this endpoint only, an unknown token gives 500 instead of 403.
    const isUnknown = error instanceof ConsulError && error.message.endsWith(aclNotFound().message);
    return isUnknown ? { ...errorReply(error), status: 500 } : errorReply(error);
  }
}

/**
 * The index is a digest of the newest event, not a sequence number, so a blocking query returns as soon as it
 * differs.
 */
async function list(request: HttpRequest): Promise<Reply> {
  const { agent, env } = request.context.dependencies;
  const { query } = request;
  const wait = query.text('wait');
  const requestedMs = wait === '' ? 0 : durationOr(wait, 'Invalid wait time');
  const index = query.text('index');
  if (index !== '' && !isUint64(index)) throw badRequest('Invalid index');
  const seen = index === '' ? 0n : BigInt(index);
  const name = query.text('name');
  const endMs = env.clock.monotonicMs() + Math.min(requestedMs > 0 ? requestedMs : MAX_WAIT_MS, MAX_WAIT_MS);
  for (;;) {
    const named = agent.events().filter((event) => name === '' || event.name === name);
    const { headers, items: events } = await filterByAcl(request, 'eventList', named);
    const current = indexOf(events);
    const leftMs = endMs - env.clock.monotonicMs();
    if (seen === 0n || seen !== current || leftMs <= 0)
      return jsonReply(events.map(eventJson), request.isPretty, [
        'X-Consul-Index',
        String(current),
        ...headers,
      ]);
    await until(env.clock, leftMs, (arrived) => agent.onEvent(arrived), request.waitSignal());
  }
}

/** The XOR of the two halves of the newest event's ID, or 1 if there are no events. */
function indexOf(events: readonly UserEvent[]): bigint {
  const newest = events.at(-1);
  if (newest === undefined) return 1n;
  const digits = newest.id.replaceAll('-', '');
  return BigInt(`0x${digits.slice(0, 16)}`) ^ BigInt(`0x${digits.slice(16)}`);
}

function eventJson(event: UserEvent): Record<string, unknown> {
  return {
    ID: event.id,
    Name: event.name,
    Payload: event.payload === null ? null : Buffer.from(event.payload).toString('base64'),
    NodeFilter: event.nodeFilter,
    ServiceFilter: event.serviceFilter,
    TagFilter: event.tagFilter,
    Version: event.version,
    // A bigint makes rendering several times slower.
    LTime: event.lTime <= Number.MAX_SAFE_INTEGER ? Number(event.lTime) : event.lTime,
  };
}

function isUint64(text: string): boolean {
  return /^\d{1,20}$/.test(text) && BigInt(text) < 1n << 64n;
}
