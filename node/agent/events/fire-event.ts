/** Fires a user event: validates it, assigns an ID and broadcasts it through a server. */

import { type Random, randomUuid } from '../../../shared/env.ts';
import { refused } from '../../../shared/errors.ts';
import type { NewUserEvent, UserEvent } from '../../../shared/model/user-event.ts';
import { withinDeadline } from '../../lib/deadline.ts';
import { compilePattern, isQuickMatch, PatternError, tooLarge } from '../../lib/filter/pattern.ts';
import type { Backend, CallOptions } from '../../rpc/backend.ts';
import { internalEventFire } from '../../rpc/endpoints.ts';
import { EVENT_VERSION, encodeUserEvent } from './event-payload.ts';

/** @throws ConsulError 500 for a bad filter or when it is too large for gossip */
export async function fireUserEvent(
  backend: Backend,
  random: Random,
  given: NewUserEvent,
  options: CallOptions,
): Promise<UserEvent> {
  checkFilters(given);
  const event: UserEvent = { ...given, id: randomUuid(random), version: EVENT_VERSION, lTime: 0n };
  const payload = encodeUserEvent(event);
  await backend.write(internalEventFire, { name: event.name, payload }, options);
  return event;
}

function checkFilters({ nodeFilter, serviceFilter, tagFilter }: NewUserEvent): void {
  if (tagFilter !== '' && serviceFilter === '')
    throw refused('Cannot provide tag filter without service filter');
  const filters = Object.entries({ node: nodeFilter, service: serviceFilter, tag: tagFilter }).filter(
    ([, pattern]) => pattern !== '',
  );
  let [kind, pattern] = ['', ''];
  const compileAll = (): void => {
    for ([kind, pattern] of filters) compilePattern(pattern);
  };
  try {
    if (isQuickMatch([nodeFilter, serviceFilter, tagFilter], 0)) compileAll();
    else withinDeadline(compileAll, () => tooLarge(pattern));
  } catch (error) {
    if (!(error instanceof PatternError)) throw error;
    throw refused(`Invalid ${kind} filter: ${error.message}`);
  }
}
