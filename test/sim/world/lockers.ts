/** Clients that contend for one lock and record the intervals in which they certainly held it. */

import { type Random, randomInt, sleep } from '../../../shared/env.ts';
import type { Hold } from '../../checkers/locks.ts';
import { SESSION_TTL_MS } from './agents.ts';
import { describe, inMicroseconds, type Recorder, sendRequest } from './clients.ts';
import { type Access, Gateway } from './gateways.ts';

export const LOCK_NODE = 'lock-holders';

export interface LockerOptions {
  readonly number: number;
  readonly access: Access;
  readonly random: Random;
  readonly recorder: Recorder;
  readonly key: string;
  readonly rounds: number;
  readonly held: (hold: Hold) => void;
}

/** The TTL minus a margin for clock drift. */
const CERTAIN_MS = SESSION_TTL_MS * 0.9;

export async function runLocker(options: LockerOptions): Promise<void> {
  const { random, recorder } = options;
  for (let i = 0; i < options.rounds && !recorder.isOver(); i++) {
    await sleep(recorder.clock, 50 + randomInt(random, 300));
    await oneRound(options);
  }
}

async function oneRound(options: LockerOptions): Promise<void> {
  const { recorder, access } = options;
  const { clock } = recorder;
  let renewedAtMs = clock.monotonicMs();
  const session = await createSession(options);
  if (session === undefined) return;
  if (!(await acquire(options, session))) {
    await destroySession(options, session);
    return;
  }
  const from = clock.monotonicMs();
  // A renewal counts from the time its request was sent.
  let end = await holdUntil(options, renewedAtMs);
  for (let i = randomInt(options.random, 4); i > 0 && clock.monotonicMs() < end; i--) {
    const sentAtMs = clock.monotonicMs();
    const target = `/v1/session/renew/${session}`;
    const renewed = await sendRequest(recorder, access, { method: 'PUT', target }, CERTAIN_MS);
    if (renewed.kind !== 'answer' || renewed.answer.status !== 200) break;
    renewedAtMs = sentAtMs;
    end = await holdUntil(options, renewedAtMs);
  }
  const to = Math.min(end, clock.monotonicMs());
  recorder.trace(`locker ${options.number} held ${options.key} from ${from.toFixed(1)} to ${to.toFixed(1)}`);
  options.held({ session, key: options.key, from: inMicroseconds(from), to: inMicroseconds(to) });
  // A third of the clients disappear, so that their sessions must expire.
  if (options.random.next() < 0.33) return;
  if (options.random.next() < 0.5) return destroySession(options, session);
  const [target, body] = [`/v1/kv/${options.key}?release=${session}`, `released by ${session}`];
  await sendRequest(recorder, access, { method: 'PUT', target, body, evidence: { type: 'kv', text: body } });
}

async function destroySession({ access, recorder }: LockerOptions, session: string): Promise<void> {
  const evidence = { type: 'session-destroy', text: session };
  await sendRequest(recorder, access, { method: 'PUT', target: `/v1/session/destroy/${session}`, evidence });
}

/**
 * Holds the lock for a random time.
 *
 * @returns the time until which it is certainly held
 */
async function holdUntil({ random, recorder }: LockerOptions, renewedAtMs: number): Promise<number> {
  await sleep(recorder.clock, random.next() * SESSION_TTL_MS * 0.7);
  return renewedAtMs + CERTAIN_MS;
}

async function createSession({ access, number, recorder }: LockerOptions): Promise<string | undefined> {
  // Sessions created through a gateway have no node. An agent would default to its own node, which can fail.
  const place = access instanceof Gateway ? {} : { Node: LOCK_NODE, NodeChecks: [] };
  const name = `<locker ${number} at ${recorder.clock.monotonicMs()}>`;
  const body = JSON.stringify({ ...place, Name: name, TTL: `${SESSION_TTL_MS}ms`, LockDelay: '0s' });
  const evidence = { type: 'session-create', text: name };
  const outcome = await sendRequest(recorder, access, {
    method: 'PUT',
    target: '/v1/session/create',
    body,
    evidence,
  });
  if (outcome.kind === 'answer' && outcome.answer.status === 200)
    return (JSON.parse(outcome.answer.text) as { ID: string }).ID;
  recorder.trace(`locker ${number} gets no session: ${describe(outcome)}`);
  return undefined;
}

async function acquire(options: LockerOptions, session: string): Promise<boolean> {
  const { access, key, number, recorder } = options;
  for (let attempt = 0; attempt < 3; attempt++) {
    const [target, body] = [`/v1/kv/${key}?acquire=${session}`, `attempt ${attempt} of ${session}`];
    const evidence = { type: 'kv', text: body };
    const outcome = await sendRequest(recorder, access, { method: 'PUT', target, body, evidence });
    recorder.trace(`locker ${number} acquires by ${session.slice(0, 8)}: ${describe(outcome)}`);
    if (outcome.kind !== 'answer' || outcome.answer.status !== 200) return false;
    if (outcome.answer.text === 'true') return true;
    await sleep(recorder.clock, 100 + randomInt(options.random, 200));
  }
  return false;
}
