/** Plays sequences concurrently on several registries, and compares the status of each instance over time. */

import { REAP_INTERVAL_MS } from '../../../node/agent/checks/reaper.ts';
import { type Clock, sleep } from '../../../shared/env.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { type Action, type HostState, REMOVAL_DELAY_S, type Sequence, TTL_S } from './sequences.ts';

export interface Side {
  /** Also the name of its service. */
  readonly name: string;
  /** Resolves to the parsed body. Rejects unless the status is 200. */
  send(method: 'GET' | 'PUT' | 'PATCH', path: string, body?: object): Promise<unknown>;
}

export interface Stage {
  readonly clock: Clock;
  readonly reference: Side;
  readonly subjects: readonly Side[];
  /** A check requests this URL, followed by its sequence's ID. */
  readonly url: string;
  /** Changes a sequence's host, which is up at first. */
  readonly setHost: (id: string, state: HostState) => void;
}

export interface Comparison {
  readonly differences: readonly string[];
  /** Sequences that a busy machine has delayed too much are not compared. */
  readonly compared: number;
}

/** One status per second, from the registration until the first removal. */
interface Timeline {
  readonly statuses: string[];
  removedS: number | undefined;
}

/** Covers an interval, a second opinion and a sync. */
const STATUS_SLACK_S = 12;
const MAX_LATENESS_MS = 4000;
/** Spreads the sequences' requests. */
const STAGGER_MS = 10_000;

export async function compare(stage: Stage, all: readonly Sequence[]): Promise<Comparison> {
  const { clock, reference, subjects } = stage;
  const [timelines, ...punctual] = await Promise.all([
    observe(stage, all),
    ...all.map((each, at) => sleep(clock, (STAGGER_MS * at) / all.length).then(() => play(stage, each))),
  ]);
  const compared = all.filter((_, at) => punctual[at]);
  const differences = compared.flatMap((sequence) =>
    subjects.flatMap((side) => {
      const [expected, actual] = [reference, side].map((each) => timelines.get(idOf(each, sequence)));
      const text = expected && actual ? difference(sequence, expected, actual) : 'was never listed';
      return text === undefined ? [] : `${idOf(side, sequence)} ${text}: ${JSON.stringify(sequence)}`;
    }),
  );
  return { differences, compared: compared.length };
}

/** @returns whether every step was on time */
async function play(
  { clock, reference, setHost, subjects, url }: Stage,
  sequence: Sequence,
): Promise<boolean> {
  const startMs = clock.monotonicMs();
  let isPunctual = true;
  for (const [atS, action] of sequence.steps) {
    const dueMs = startMs + 1000 * atS;
    await sleep(clock, Math.max(0, dueMs - clock.monotonicMs()));
    if (action === 'up' || action === 'failing' || action === 'silent') setHost(sequence.id, action);
    else
      await Promise.all(
        [reference, ...subjects].map((side) =>
          perform(side, idOf(side, sequence), action, checkOf(sequence, url, atS), atS).catch((error) => {
            // The timelines show a premature removal.
            if (!/\b404\b/.test(String(error))) throw error;
          }),
        ),
      );
    if (clock.monotonicMs() - dueMs > MAX_LATENESS_MS) isPunctual = false;
  }
  return isPunctual;
}

function checkOf(
  { id, removableFromS, status, timeoutS, varies }: Sequence,
  url: string,
  atS: number,
): object {
  return {
    ...(timeoutS ? { HTTP: url + id, Interval: '1s', Timeout: `${timeoutS}s` } : { TTL: `${TTL_S}s` }),
    Status: status,
    ...(varies === 'Notes' && { Notes: `${atS}` }),
    ...(varies === 'Header' && { Header: { 'X-Time': [`${atS}`] } }),
    ...(atS >= removableFromS && { DeregisterCriticalServiceAfter: `${REMOVAL_DELAY_S}s` }),
  };
}

function perform(
  { name: Name, send }: Side,
  ID: string,
  action: Exclude<Action, HostState>,
  check: object,
  atS: number,
): Promise<unknown> {
  const service = { ID, Name, Address: '127.0.0.1' };
  const Check = { CheckID: ID, Name: ID, ...check };
  switch (action) {
    case 'register':
      return send('PUT', 'agent/service/register', { ...service, Check });
    case 'register-replacing':
      return send('PUT', 'agent/service/register?replace-existing-checks=true', { ...service, Check });
    case 'register-without-check':
      return send('PUT', 'agent/service/register', service);
    case 'register-check':
      return send('PUT', 'agent/check/register', { Name: ID, ServiceID: ID, ...check });
    case 'register-other-check':
      return send('PUT', 'agent/check/register', { Name: `${ID}-other`, ServiceID: ID, TTL: '1h' });
    case 'pass':
    case 'fail':
      return send('PUT', `agent/check/${action}/${ID}`);
    case 'patch':
      return send('PATCH', `agent/service/${ID}`, { Tags: [`t${atS}`] });
    case 'maintain':
      return send('PUT', `agent/service/maintenance/${ID}?enable=${atS % 20 > 0}`);
  }
}

/** Reads the catalogs until every instance is removed, or should long have been. @returns the timelines by ID */
async function observe(stage: Stage, all: readonly Sequence[]): Promise<Map<string, Timeline>> {
  const sides = [stage.reference, ...stage.subjects];
  const timelines = new Map<string, Timeline>();
  const endS = Math.max(
    ...all.map((each) => (each.steps.at(-1)?.[0] ?? 0) + REMOVAL_DELAY_S + 2 * removalSlackS(each)),
  );
  for (let second = 0, left = sides.length * all.length; left > 0 && second < endS; second++) {
    const [, ...lists] = await Promise.all([
      sleep(stage.clock, 1000),
      ...sides.map(({ name, send }) => send('GET', `health/checks/${name}`) as Promise<HealthCheck[]>),
    ]);
    const listed = new Map(lists.flat().map(({ CheckID, Status }) => [CheckID, Status]));
    for (const id of sides.flatMap((side) => all.map((each) => idOf(side, each)))) {
      const status = listed.get(id);
      if (status !== undefined && !timelines.has(id))
        timelines.set(id, { statuses: [], removedS: undefined });
      const timeline = timelines.get(id);
      if (timeline === undefined || timeline.removedS !== undefined) continue;
      if (status !== undefined) timeline.statuses.push(status);
      else {
        timeline.removedS = timeline.statuses.length;
        left--;
      }
    }
  }
  return timelines;
}

function difference(sequence: Sequence, expected: Timeline, actual: Timeline): string | undefined {
  let agreedS = 0;
  for (const [second, status] of actual.statuses.slice(0, expected.statuses.length).entries())
    if (status === expected.statuses[second]) agreedS = second;
    else if (second - agreedS > STATUS_SLACK_S)
      return `is ${status} instead of ${expected.statuses[second]} from ${agreedS} s`;
  if (actual.removedS === undefined) return 'is never removed';
  if (expected.removedS === undefined) return 'is never removed from the reference';
  const lateS = actual.removedS - expected.removedS;
  if (Math.abs(lateS) <= removalSlackS(sequence)) return undefined;
  return `is removed ${Math.abs(lateS)} s too ${lateS > 0 ? 'late' : 'early'}`;
}

/** Reapers and probes are out of phase, and a floating service's removal waits for one more probe. */
function removalSlackS({ steps, timeoutS = 0 }: Sequence): number {
  const probeS = steps.some(([, action]) => action === 'silent') ? timeoutS : 0;
  return REAP_INTERVAL_MS / 1000 + 2 * probeS + STATUS_SLACK_S;
}

function idOf({ name }: Side, { id }: Sequence): string {
  return `${name}-${id}`;
}
