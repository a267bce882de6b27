/** A bounded buffer of the user events that match this agent, with notification of new ones. */

import type { Logger } from '../../../shared/log.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { UserEvent } from '../../../shared/model/user-event.ts';
import type { GossipEvent } from '../../gossip/types.ts';
import { withinDeadline } from '../../lib/deadline.ts';
import { compilePattern, isQuickMatch, PatternError } from '../../lib/filter/pattern.ts';
import { decodeUserEvent, EVENT_VERSION } from './event-payload.ts';

/** Prefix of a user event's name in gossip. */
export const USER_EVENT_PREFIX = 'consul:event:';
const REMOTE_EXEC = '_rexec';
const MAX_EVENTS = 256;

export interface EventLogOptions {
  readonly nodeName: string;
  /** Local services by ID. */
  readonly services: () => ReadonlyMap<string, Pick<Service, 'Tags'>>;
  /** Handles remote exec events. Undefined if remote exec is disabled. */
  readonly execute?: ((event: UserEvent) => void) | undefined;
  readonly log: Logger;
}

export interface EventLog {
  /** Receives a gossip event. Ignores everything except user events that match this node. */
  receive(event: GossipEvent): void;
  /** Oldest first. */
  list(): readonly UserEvent[];
  /** Calls back once, on the next event. @returns a cancel function */
  onNext(arrived: () => void): () => void;
}

export function createEventLog(options: EventLogOptions): EventLog {
  const { log } = options;
  let events: readonly UserEvent[] = [];
  let waiting = new Set<() => void>();

  function keep(event: UserEvent): void {
    if (event.version > EVENT_VERSION)
      log.warn('Event version may have unsupported features', { event: event.name, version: event.version });
    if (!matchesFilters(event, options)) return;
    if (event.name === REMOTE_EXEC) {
      if (options.execute !== undefined) options.execute(event);
      else log.info('ignoring remote exec event, disabled.', { event_name: event.name, event_id: event.id });
      return;
    }
    log.debug('new event', { event_name: event.name, event_id: event.id });
    events = [...events.slice(1 - MAX_EVENTS), event];
    const woken = waiting;
    waiting = new Set();
    for (const arrived of woken) arrived();
  }

  return {
    receive(event) {
      if (event.kind !== 'user' || !event.name.startsWith(USER_EVENT_PREFIX)) return;
      const decoded = decodeUserEvent(event.payload, event.lTime);
      if (decoded === undefined) log.error('Failed to decode event', { event: event.name });
      else keep(decoded);
    },
    list: () => events,
    onNext(arrived) {
      waiting.add(arrived);
      return () => waiting.delete(arrived);
    },
  };
}

const tooSlow = () => new PatternError('the filter takes too long');

/**
 * An invalid filter matches nothing. Agents validate filters before firing, so it comes from a foreign
 * sender.
 */
function matchesFilters(event: UserEvent, { nodeName, services, log }: EventLogOptions): boolean {
  const { nodeFilter, serviceFilter, tagFilter } = event;
  if (nodeFilter === '' && serviceFilter === '') return true;
  const candidates = serviceFilter === '' ? [] : [...services()];
  let at = 0;
  const matches = (): boolean => {
    if (nodeFilter !== '' && !compilePattern(nodeFilter)(nodeName)) return false;
    if (serviceFilter === '') return true;
    const matchesService = compilePattern(serviceFilter);
    const matchesTag = tagFilter === '' ? undefined : compilePattern(tagFilter);
    for (const [id, { Tags }] of candidates.slice(at)) {
      if (matchesService(id) && (matchesTag === undefined || (Tags ?? []).some(matchesTag))) return true;
      at++;
    }
    return false;
  };
  let textLength = nodeName.length + 1;
  for (const [id, { Tags }] of candidates) {
    textLength += id.length + 1;
    if (tagFilter !== '') for (const tag of Tags ?? []) textLength += tag.length + 1;
  }
  try {
    const isQuick = isQuickMatch([nodeFilter, serviceFilter, tagFilter], textLength);
    return isQuick ? matches() : withinDeadline(matches, tooSlow);
  } catch (error) {
    if (!(error instanceof PatternError)) throw error;
    log.error('failed to apply a filter of the event', { event: event.name, error: error.message });
    return false;
  }
}
