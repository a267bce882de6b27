/** The serf layer on its own: intents, events, queries, merging. */

import { describe, expect, it } from 'vitest';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { OWN_VERSIONS } from '../codec/messages.ts';
import {
  decodeSerfMessage,
  encodeSerfMessage,
  encodeTags,
  keyRequest,
  keyResponse,
  type Query,
  type QueryResponse,
  queryFilter,
  type SerfMessage,
  type SerfState,
  serfState,
} from '../codec/serf-messages.ts';
import { Keyring } from '../keyring.ts';
import type { NodeSnapshot } from '../swim/context.ts';
import { LAN_TIMERS } from '../types.ts';
import type { SerfEffect, SerfInput } from './context.ts';
import { Serf } from './serf.ts';

const NO_BYTES = new Uint8Array(0);
const ascii = (text: string) => new Uint8Array(Buffer.from(text));

function nodeOf(name: string, last = 2): NodeSnapshot {
  return {
    name,
    address: Uint8Array.of(10, 0, 0, last),
    host: `10.0.0.${last}`,
    port: 8301,
    meta: encodeTags({ role: 'node', dc: 'dc1' }),
    versions: OWN_VERSIONS,
    state: 'alive',
    incarnation: 1,
  };
}

class Bench {
  readonly serf: Serf;
  nowMs = 0;

  constructor(clocks = { member: 0n, event: 0n, query: 0n }, keyring = new Keyring([])) {
    const config = { nodeName: 'me', address: Uint8Array.of(10, 0, 0, 1), port: 8301, timers: LAN_TIMERS };
    this.serf = new Serf({ ...config, keyring, clocks }, new SeededRandom(3));
    this.step({ kind: 'start' });
    this.step({ kind: 'joined', node: nodeOf('me', 1) });
    this.step({ kind: 'joined', node: nodeOf('n2') });
    this.broadcastTypes();
  }

  step(input: SerfInput): SerfEffect[] {
    return this.serf.step(input, this.nowMs);
  }

  receive(message: SerfMessage): SerfEffect[] {
    return this.step({ kind: 'user-message', bytes: encodeSerfMessage(message) });
  }

  /** Returns the types of the messages that would be gossiped next. */
  broadcastTypes(): (string | undefined)[] {
    return this.serf.takeBroadcasts(3, 100_000).map((bytes) => decodeSerfMessage(bytes)?.type);
  }

  status(name: string): string | undefined {
    return this.serf.member(name)?.status;
  }
}

const leave = (node: string, lTime: bigint, prune = false): SerfMessage => ({
  type: 'leave',
  lTime,
  node,
  prune,
});
const join = (node: string, lTime: bigint): SerfMessage => ({ type: 'join', lTime, node });
const eventsOf = (effects: SerfEffect[]) =>
  effects.flatMap((effect) => (effect.kind === 'event' ? [effect.event.kind] : []));

describe('intents', () => {
  it('a departed member is left after a leave intent and failed without one', () => {
    const bench = new Bench();
    bench.receive(leave('n2', 5n));
    expect(bench.status('n2')).toBe('leaving');
    expect(bench.broadcastTypes()).toContain('leave');
    expect(eventsOf(bench.step({ kind: 'gone', node: nodeOf('n2') }))).toEqual(['member-leave']);
    expect(bench.status('n2')).toBe('left');
    bench.step({ kind: 'joined', node: nodeOf('n3', 3) });
    expect(eventsOf(bench.step({ kind: 'gone', node: nodeOf('n3', 3) }))).toEqual(['member-failed']);
    expect(bench.status('n3')).toBe('failed');
  });

  it('stale intents are dropped and not rebroadcast', () => {
    const bench = new Bench();
    bench.receive(leave('n2', 5n));
    bench.receive(join('n2', 5n));
    expect(bench.status('n2')).toBe('leaving');
    bench.receive(join('n2', 6n));
    expect(bench.status('n2')).toBe('alive');
    bench.receive(leave('n2', 6n));
    expect(bench.status('n2')).toBe('alive');
    expect(bench.broadcastTypes()).toEqual(['leave', 'join']);
    expect(bench.serf.memberClock).toBe(7n);
  });

  it('a leave intent for an unknown member is buffered for five minutes', () => {
    const bench = new Bench();
    bench.receive(leave('late', 9n));
    bench.step({ kind: 'joined', node: nodeOf('late', 4) });
    expect(bench.status('late')).toBe('leaving');
    bench.receive(leave('later', 10n));
    bench.nowMs += 6 * 60_000;
    bench.step({ kind: 'tick' });
    bench.step({ kind: 'joined', node: nodeOf('later', 5) });
    expect(bench.status('later')).toBe('alive');
  });

  it('a leave intent moves a failed member to left', () => {
    const bench = new Bench();
    bench.step({ kind: 'gone', node: nodeOf('n2') });
    const effects = bench.receive(leave('n2', 5n));
    expect(bench.status('n2')).toBe('left');
    expect(effects).toContainEqual({
      kind: 'log',
      level: 'INFO',
      message: 'EventMemberLeave (forced): n2 10.0.0.2',
    });
  });

  it('a leave intent for the local node is refuted by a newer join', () => {
    const bench = new Bench();
    bench.receive(leave('me', 5n));
    expect(bench.status('me')).toBe('alive');
    expect(bench.broadcastTypes()).toEqual(['join']);
  });

  it('a leave intent with the same time as the last join is also refuted', () => {
    const bench = new Bench();
    bench.receive(join('me', 5n));
    bench.receive(leave('me', 4n));
    expect(bench.broadcastTypes()).toEqual(['join']);
    bench.receive(leave('me', 5n));
    expect(bench.broadcastTypes()).toEqual(['join', 'join']);
    bench.receive(leave('me', 5n));
    expect(bench.broadcastTypes()).toEqual(['join', 'join']);
  });

  it('prune erases a failed member immediately and a leaving one after a delay', () => {
    const bench = new Bench();
    bench.step({ kind: 'joined', node: nodeOf('n3', 3) });
    bench.step({ kind: 'gone', node: nodeOf('n2') });
    expect(eventsOf(bench.receive(leave('n2', 5n, true)))).toEqual(['member-leave', 'member-reap']);
    expect(bench.status('n2')).toBeUndefined();
    bench.receive(leave('n3', 6n, true));
    expect(bench.status('n3')).toBe('leaving');
    bench.step({ kind: 'gone', node: nodeOf('n3', 3) });
    bench.nowMs += 8001;
    expect(eventsOf(bench.step({ kind: 'tick' }))).toEqual(['member-reap']);
    expect(bench.status('n3')).toBeUndefined();
  });
});

describe('reaping and reconnecting', () => {
  it('reaps failed members after 72 h or their own timeout, and left members after 24 h', () => {
    const bench = new Bench();
    const brief = { ...nodeOf('brief', 6), meta: encodeTags({ rc_tm: '1h' }) };
    bench.step({ kind: 'joined', node: brief });
    bench.step({ kind: 'joined', node: nodeOf('n3', 3) });
    bench.receive(leave('n3', 5n));
    for (const node of [nodeOf('n2'), nodeOf('n3', 3), brief]) bench.step({ kind: 'gone', node });
    const at = (hours: number): string[] => {
      bench.nowMs = hours * 3_600_000 + 60_000;
      bench.step({ kind: 'tick' });
      return bench.serf.members().map((member) => member.name);
    };
    expect(at(0)).toEqual(['me', 'n2', 'brief', 'n3']);
    expect(at(1)).toEqual(['me', 'n2', 'n3']);
    expect(at(24)).toEqual(['me', 'n2']);
    expect(at(72)).toEqual(['me']);
  });

  it('reconnects to a failed member when no live peer remains', () => {
    const bench = new Bench();
    bench.step({ kind: 'gone', node: nodeOf('n2') });
    bench.nowMs += 31_000;
    expect(bench.step({ kind: 'tick' })).toContainEqual({
      kind: 'reconnect',
      name: 'n2',
      host: '10.0.0.2',
      port: 8301,
    });
  });
});

describe('user events', () => {
  const event = (lTime: bigint, name = 'e', payload = 'x'): SerfMessage => ({
    type: 'user-event',
    lTime,
    name,
    payload: ascii(payload),
    coalesce: false,
  });

  it('delivers and rebroadcasts each event once', () => {
    const bench = new Bench();
    expect(eventsOf(bench.receive(event(3n)))).toEqual(['user']);
    expect(eventsOf(bench.receive(event(3n)))).toEqual([]);
    expect(eventsOf(bench.receive(event(3n, 'e', 'y')))).toEqual(['user']);
    expect(bench.broadcastTypes()).toEqual(['user-event', 'user-event']);
    expect(bench.serf.eventClock).toBe(4n);
  });

  it('drops events older than the ring or the snapshot clock', () => {
    const bench = new Bench({ member: 0n, event: 10n, query: 0n });
    expect(eventsOf(bench.receive(event(10n)))).toEqual([]);
    expect(eventsOf(bench.receive(event(11n)))).toEqual(['user']);
    bench.receive(event(1000n));
    const late = bench.receive(event(400n));
    expect(eventsOf(late)).toEqual([]);
    expect(late).toContainEqual({
      kind: 'log',
      level: 'WARN',
      message: 'received old event e from time 400 (current: 1001)',
    });
    expect(eventsOf(bench.receive(event(489n)))).toEqual(['user']);
  });

  it('local events use the current clock and increment it', () => {
    const bench = new Bench();
    const [first] = bench.step({ kind: 'fire-event', name: 'mine', payload: NO_BYTES, coalesce: true });
    expect(first).toEqual({
      kind: 'event',
      event: { kind: 'user', lTime: 1n, name: 'mine', payload: NO_BYTES },
    });
    expect(bench.serf.eventClock).toBe(2n);
    expect(bench.broadcastTypes()).toEqual(['user-event']);
  });
});

describe('push/pull state', () => {
  const state = (overrides: Partial<SerfState>): Uint8Array =>
    serfState.encode({
      lTime: 0n,
      statusLTimes: new Map(),
      leftMembers: [],
      eventLTime: 0n,
      events: [],
      queryLTime: 0n,
      ...overrides,
    });
  const merge = (bench: Bench, bytes: Uint8Array, ignoreOldEvents = false) =>
    bench.step({ kind: 'merge', bytes, isJoin: true, ignoreOldEvents });

  it('merges clocks, departures and events without broadcasting intents', () => {
    const bench = new Bench();
    bench.step({ kind: 'gone', node: nodeOf('n2') });
    const statusLTimes = new Map([
      ['n2', 20n],
      ['me', 3n],
    ]);
    const events = [{ lTime: 7n, events: [{ name: 'e', payload: ascii('x') }] }];
    const bytes = state({
      lTime: 30n,
      statusLTimes,
      leftMembers: ['n2'],
      eventLTime: 8n,
      events,
      queryLTime: 5n,
    });
    expect(eventsOf(merge(bench, bytes))).toEqual(['member-leave', 'user']);
    expect(bench.status('n2')).toBe('left');
    expect([bench.serf.memberClock, bench.serf.eventClock, bench.serf.queryClock]).toEqual([30n, 8n, 5n]);
    expect(bench.broadcastTypes()).toEqual([]);
  });

  it('ignores times that no later message could exceed', () => {
    const [bench, last] = [new Bench(), 2n ** 64n - 1n];
    merge(bench, state({ lTime: last, eventLTime: last, queryLTime: last }));
    bench.receive(leave('n2', last));
    expect(bench.status('n2')).toBe('alive');
    bench.receive(join('n2', last));
    bench.receive(leave('n2', 5n));
    expect(bench.status('n2')).toBe('leaving');
    expect([bench.serf.memberClock, bench.serf.eventClock, bench.serf.queryClock]).toEqual([6n, 1n, 1n]);
  });

  it('delivers new events after a corrupt time in a join or in its own snapshot', () => {
    const last = 2n ** 64n - 1n;
    const event = { type: 'user-event', lTime: 8n, name: 'e', payload: NO_BYTES, coalesce: false } as const;
    const joined = new Bench();
    merge(joined, state({ eventLTime: last }), true);
    for (const bench of [joined, new Bench({ member: 0n, event: last, query: 0n })])
      expect(eventsOf(bench.receive(event))).toEqual(['user']);
  });

  it('ignores a departure of a member that is alive here, or that joins later', () => {
    const bench = new Bench();
    const leftMembers = ['n2', 'later'];
    merge(bench, state({ statusLTimes: new Map(leftMembers.map((name) => [name, 20n])), leftMembers }));
    bench.step({ kind: 'joined', node: nodeOf('later') });
    expect(leftMembers.map((name) => bench.status(name))).toEqual(['alive', 'alive']);
  });

  it('merging a state with a leaving member does not suppress its leave intent', () => {
    const knowing = new Bench();
    knowing.receive(leave('n2', 5n));
    expect(knowing.status('n2')).toBe('leaving');
    const hearing = new Bench();
    merge(hearing, knowing.serf.localState());
    hearing.receive(leave('n2', 5n));
    expect(hearing.status('n2')).toBe('leaving');
    expect(eventsOf(hearing.step({ kind: 'gone', node: nodeOf('n2') }))).toEqual(['member-leave']);
  });

  it('a join that ignores old events delivers no earlier events', () => {
    const bench = new Bench();
    const events = [{ lTime: 7n, events: [{ name: 'e', payload: ascii('x') }] }];
    expect(eventsOf(merge(bench, state({ eventLTime: 8n, events }), true))).toEqual([]);
    const next: SerfMessage = {
      type: 'user-event',
      lTime: 8n,
      name: 'e',
      payload: NO_BYTES,
      coalesce: false,
    };
    expect(eventsOf(bench.receive(next))).toEqual(['user']);
  });

  it('includes all members, left members and the whole event ring', () => {
    const bench = new Bench();
    bench.receive(leave('n2', 5n));
    bench.step({ kind: 'gone', node: nodeOf('n2') });
    bench.step({ kind: 'fire-event', name: 'e', payload: ascii('x'), coalesce: false });
    const local = bench.serf.localState();
    const decoded = serfState.decode(local);
    expect(decoded).toMatchObject({ leftMembers: ['n2'], lTime: 6n, eventLTime: 2n, queryLTime: 1n });
    expect(decoded?.statusLTimes).toEqual(
      new Map([
        ['me', 0n],
        ['n2', 5n],
      ]),
    );
    expect(decoded?.events).toEqual([{ lTime: 1n, events: [{ name: 'e', payload: ascii('x') }] }]);
    expect(Buffer.from(local).includes(Buffer.from('dc0200', 'hex'))).toBe(true);
  });

  it('malformed state is logged and ignored', () => {
    const bench = new Bench();
    const effects = merge(bench, ascii('garbage'));
    expect(effects).toEqual([{ kind: 'log', level: 'ERROR', message: 'Failed to decode remote state' }]);
  });
});

describe('queries', () => {
  const query = (overrides: Partial<Query>): Query => ({
    type: 'query',
    lTime: 4n,
    id: 77,
    address: Uint8Array.of(10, 0, 0, 2),
    port: 8301,
    sourceNode: 'n2',
    filters: [],
    flags: 1,
    relayFactor: 0,
    timeoutNs: 15_000_000_000n,
    name: '_serf_ping',
    payload: NO_BYTES,
    ...overrides,
  });
  const answers = (effects: SerfEffect[]) =>
    effects.flatMap((effect) => {
      const message = effect.kind === 'send-user' ? decodeSerfMessage(effect.payload) : undefined;
      return message?.type === 'query-response' ? [message] : [];
    });

  it('acknowledges and rebroadcasts a query once', () => {
    const bench = new Bench();
    const ack: QueryResponse = {
      type: 'query-response',
      lTime: 4n,
      id: 77,
      from: 'me',
      flags: 1,
      payload: NO_BYTES,
    };
    expect(answers(bench.receive(query({})))).toEqual([ack]);
    expect(answers(bench.receive(query({})))).toEqual([]);
    expect(bench.broadcastTypes()).toEqual(['query']);
    bench.receive(query({ id: 78, flags: 3 }));
    expect(bench.broadcastTypes()).toEqual(['query']);
  });

  it('rebroadcasts a query for other nodes without responding', () => {
    const bench = new Bench();
    const tries: [string, Uint8Array, number][] = [
      ['other node', queryFilter.encode({ type: 'nodes', names: ['n9'] }), 0],
      ['this node', queryFilter.encode({ type: 'nodes', names: ['n9', 'me'] }), 1],
      ['tag', queryFilter.encode({ type: 'tag', tag: 'dc', expression: '^dc[12]$' }), 1],
      ['other tag', queryFilter.encode({ type: 'tag', tag: 'dc', expression: '^dc2' }), 0],
      ['runaway expression', queryFilter.encode({ type: 'tag', tag: 'dc', expression: '(d+)+$' }), 0],
      ['unknown filter', Uint8Array.of(9), 0],
    ];
    tries.forEach(([what, filter, count], i) => {
      expect(answers(bench.receive(query({ id: i, filters: [filter] }))), what).toHaveLength(count);
    });
    expect(bench.serf.stats().query_queue).toBe(String(tries.length));
  });

  it('relays its response through other members on request', () => {
    const bench = new Bench();
    bench.step({ kind: 'joined', node: nodeOf('n3', 3) });
    const effects = bench.receive(query({ relayFactor: 1 }));
    const [direct, relayed] = effects.filter((effect) => effect.kind === 'send-user');
    expect(direct).toMatchObject({ host: '10.0.0.2' });
    expect(relayed).toMatchObject({ host: '10.0.0.3' });
    const message = relayed && decodeSerfMessage(relayed.payload);
    expect(message).toMatchObject({ type: 'relay', name: 'n2', port: 8301, inner: direct?.payload });
  });

  it('forwards a relayed message to its destination', () => {
    const bench = new Bench();
    const inner = ascii('inner');
    const effects = bench.receive({
      type: 'relay',
      address: Uint8Array.of(10, 0, 0, 9),
      port: 9,
      name: 'n9',
      inner,
    });
    expect(effects).toEqual([{ kind: 'send-user', host: '10.0.0.9', port: 9, payload: inner }]);
  });

  it('responds to key queries and reports keyring changes', () => {
    const first = new Uint8Array(16).fill(1);
    const second = new Uint8Array(16).fill(2);
    const bench = new Bench(undefined, new Keyring([first]));
    const ask = (id: number, name: string, key: Uint8Array) => {
      const effects = bench.receive(query({ id, flags: 0, name, payload: keyRequest.encode({ key }) }));
      const isChanged = effects.some((effect) => effect.kind === 'save-keyring');
      expect(answers(effects)).toHaveLength(isChanged ? 0 : 1);
      const [answer] = answers(isChanged ? bench.step({ kind: 'keyring-saved', error: undefined }) : effects);
      return { ...(answer && keyResponse.decode(answer.payload)), isChanged };
    };
    expect(ask(1, '_serf_install-key', second)).toMatchObject({ isDone: true, isChanged: true });
    expect(ask(2, '_serf_list-keys', NO_BYTES)).toMatchObject({
      isDone: true,
      isChanged: false,
      primaryKey: 'AQEBAQEBAQEBAQEBAQEBAQ==',
      keys: ['AQEBAQEBAQEBAQEBAQEBAQ==', 'AgICAgICAgICAgICAgICAg=='],
    });
    expect(ask(3, '_serf_remove-key', first)).toMatchObject({
      isDone: false,
      message: 'Removing the primary key is not allowed',
    });
    expect(ask(4, '_serf_use-key', second)).toMatchObject({ isDone: true, isChanged: true });
    const open = new Bench();
    const [answer] = answers(open.receive(query({ name: '_serf_list-keys', flags: 0 })));
    expect(answer && keyResponse.decode(answer.payload)).toMatchObject({
      isDone: false,
      message: 'Keyring is empty (encryption not enabled)',
    });
  });

  it('collects responses until all members respond or the query times out', () => {
    const bench = new Bench();
    bench.step({ kind: 'query', name: '_serf_list-keys', payload: NO_BYTES, relayFactor: 0, token: 5 });
    const reply = (from: string): SerfMessage => ({
      type: 'query-response',
      lTime: 1n,
      id: sent.id,
      from,
      flags: 0,
      payload: ascii(from),
    });
    const [bytes] = bench.serf.takeBroadcasts(3, 100_000);
    const message = bytes && decodeSerfMessage(bytes);
    if (message?.type !== 'query') throw new Error('a query was to be spread');
    const sent = message;
    expect(bench.receive(reply('n2'))).toEqual([]);
    expect(bench.receive(reply('n2'))).toEqual([]);
    expect(bench.receive(reply('nobody'))).toEqual([]);
    const answered = new Map([
      ['n2', ascii('n2')],
      ['me', ascii('me')],
    ]);
    expect(bench.receive(reply('me'))).toEqual([{ kind: 'query-done', token: 5, responses: answered }]);
    bench.step({ kind: 'query', name: '_serf_list-keys', payload: NO_BYTES, relayFactor: 0, token: 6 });
    bench.nowMs += 3201;
    expect(bench.step({ kind: 'tick' })).toContainEqual({
      kind: 'query-done',
      token: 6,
      responses: new Map(),
    });
  });
});

it('stats have the keys that info shows', () => {
  const bench = new Bench();
  bench.step({ kind: 'gone', node: nodeOf('n2') });
  expect(bench.serf.stats()).toEqual({
    coordinate_resets: '0',
    event_queue: '0',
    event_time: '1',
    failed: '1',
    intent_queue: '0',
    left: '0',
    member_time: '1',
    members: '2',
    query_queue: '0',
    query_time: '1',
  });
});

it('unknown and malformed messages are dropped with a warning', () => {
  const bench = new Bench();
  for (const bytes of [NO_BYTES, Uint8Array.of(99), Uint8Array.of(1, 0xdf)]) {
    const effects = bench.step({ kind: 'user-message', bytes });
    expect(effects).toMatchObject([{ kind: 'log', level: 'WARN' }]);
  }
});
