/**
 * Properties of every command history: servers agree, snapshots are complete, no change is missed and no
 * index decreases.
 */

import { Packr } from 'msgpackr';
import { describe, expect, it } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import { DEFAULT_AUTOPILOT } from '../../../shared/model/autopilot.ts';
import type { FloatingMove, FloatingRegistration } from '../../../shared/model/floating.ts';
import type { TxnOp } from '../../../shared/model/txn.ts';
import type { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import type { LogIndex, Term } from '../../raft/types.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import {
  type ConfigEntryApplyArgs,
  catalogDeregister,
  catalogGatewayServices,
  catalogHolders,
  catalogListNodes,
  catalogListServices,
  catalogNodeServiceList,
  catalogRegister,
  catalogServiceAtAddress,
  catalogServiceNodes,
  configEntryApply,
  configEntryGet,
  configEntryList,
  coordinateListNodes,
  floatingAssign,
  floatingChanges,
  floatingChecks,
  floatingDeregister,
  floatingInventory,
  floatingList,
  floatingOnNode,
  floatingRegister,
  floatingResults,
  healthChecksInState,
  healthNodeChecks,
  healthServiceChecks,
  healthServiceNodes,
  internalGatewayServiceSummary,
  internalNodeDump,
  internalNodeInfo,
  internalOutages,
  internalServiceDump,
  internalServiceSummary,
  internalUnknownHealth,
  kvApply,
  kvGet,
  kvList,
  kvListKeys,
  NO_MODIFIERS,
  preparedQueryApply,
  preparedQueryList,
  type QueryApplyArgs,
  sessionCreate,
  sessionDestroy,
  sessionGet,
  sessionList,
  sessionNodeSessions,
  txnApply,
} from '../../rpc/endpoints.ts';
import { Store } from '../../state/store.ts';
import { encodeCommand, resultOf } from '../commands/commands.ts';
import { setAutopilot } from '../endpoints/autopilot.ts';
import { updated } from '../endpoints/coordinate.ts';
import { tombstonesReaped } from '../leader/tombstone-reaper.ts';
import { BEFORE_FIRST, Harness, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  healthArgs,
  kvWrite,
  NO_TEMPLATE,
  preparedQuery,
  registration,
  service,
  serviceArgs,
  sessionArgs,
  txnCheck,
  txnKv,
  txnNode,
  txnService,
} from '../testing/samples.ts';
import { createStateMachine } from './fsm.ts';

interface ReadCase {
  readonly name: string;
  ask(harness: Harness): { value: unknown; index: number; topics: readonly string[] };
}

function readCase<Args, Result>(endpoint: ReadEndpoint<Args, Result>, args: Args): ReadCase {
  return {
    name: `${endpoint.name} ${JSON.stringify(args)}`,
    ask: (harness) => harness.read(endpoint, args),
  };
}

const NAMES = ['web', 'Web', 'db'];
const NODES = ['n1', 'N1', 'n2', 'n3'];
const KEYS = ['', 'a', 'a/1', 'a/2', 'a/b/c', 'b', 'é/1', '\u{10000}', '\uffff'];
const META = { rack: 'r1' };

const READ_CASES: readonly ReadCase[] = [
  readCase(catalogListNodes, NO_MODIFIERS),
  readCase(catalogListNodes, { ...NO_MODIFIERS, nodeMeta: META }),
  readCase(catalogListServices, { nodeMeta: {}, filter: '' }),
  readCase(catalogListServices, { nodeMeta: META, filter: '' }),
  ...['web', 'db'].flatMap((name) => [
    readCase(catalogServiceNodes, serviceArgs(name)),
    readCase(catalogServiceNodes, serviceArgs(name, { kind: 'connect' })),
    readCase(healthServiceNodes, healthArgs(name)),
    readCase(healthServiceNodes, healthArgs(name, { passingOnly: true, tags: ['t1'] })),
    readCase(healthServiceNodes, healthArgs(name, { nodeMeta: META })),
    readCase(healthServiceNodes, healthArgs(name, { kind: 'connect' })),
    readCase(healthServiceChecks, { service: name, ...NO_MODIFIERS }),
    readCase(healthServiceChecks, { service: name, ...NO_MODIFIERS, nodeMeta: META }),
  ]),
  ...['n1', 'n2'].flatMap((node) => [
    readCase(catalogNodeServiceList, { node, filter: '' }),
    readCase(healthNodeChecks, { node, filter: '' }),
    readCase(sessionNodeSessions, { node }),
  ]),
  ...['aaaa', 'aaaaaaaa-0000-0000-0000-000000000001'].map((node) =>
    readCase(catalogNodeServiceList, { node, filter: '' }),
  ),
  ...['any', 'passing', 'critical'].map((state) => readCase(healthChecksInState, { state, ...NO_MODIFIERS })),
  ...['a', 'a/1', 'é/1'].map((key) => readCase(kvGet, { key })),
  ...['', 'a', 'a/', 'a/b', 'zzz'].flatMap((prefix) => [
    readCase(kvList, { prefix }),
    readCase(kvListKeys, { prefix, separator: '/' }),
    readCase(kvListKeys, { prefix, separator: '' }),
  ]),
  readCase(sessionList, {}),
  readCase(coordinateListNodes, {}),
  readCase(internalServiceDump, { filter: '' }),
  readCase(internalOutages, {}),
  readCase(internalUnknownHealth, {}),
  readCase(internalServiceSummary, { filter: 'Service.Service == web' }),
  readCase(internalNodeDump, { filter: '' }),
  readCase(internalNodeInfo, { node: 'n1' }),
  readCase(catalogServiceAtAddress, { address: '10.1.0.1' }),
  readCase(preparedQueryList, {}),
  readCase(configEntryList, { kind: 'terminating-gateway', filter: '' }),
  readCase(configEntryGet, { kind: 'service-defaults', name: 'web' }),
  readCase(catalogGatewayServices, { gateway: 'gw' }),
  readCase(internalGatewayServiceSummary, { gateway: 'gw' }),
  readCase(floatingList, {}),
  readCase(catalogHolders, { kind: 'service', id: 's1' }),
  readCase(catalogHolders, { kind: 'check', id: 'f-s2' }),
  ...['n1', 'n2'].map((node) => readCase(floatingOnNode, { node })),
  readCase(floatingInventory, { node: 'n1' }),
  readCase(floatingChanges, { node: 'n1', since: 20 }),
];

/** Applies one random command from a small key space, so that conflicts are frequent. */
function step(harness: Harness): void {
  const { random } = harness.env;
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  harness.env.clock.advance(randomInt(random, 5000));
  const sessions = harness.value(sessionList, {});
  const session = sessions.length === 0 ? '' : pick(sessions).ID;
  const kinds: (() => unknown)[] = [
    () => harness.refusal(catalogRegister, randomRegistration(random)),
    () => harness.refusal(catalogRegister, randomRegistration(random)),
    () =>
      harness.write(
        catalogDeregister,
        deregistration(
          pick(NODES),
          pick([{ ServiceID: pick(['s1', 's2']) }, { CheckID: pick(['c1', 'c2']) }, {}]),
        ),
      ),
    () => harness.refusal(kvApply, randomKvWrite(harness, session)),
    () => harness.refusal(kvApply, randomKvWrite(harness, session)),
    () => harness.refusal(kvApply, randomKvWrite(harness, session)),
    () =>
      harness.refusal(
        sessionCreate,
        sessionArgs(pick(NODES), {
          Behavior: pick(['', 'delete']),
          NodeChecks: pick([[], ['c1'], ['c1', 'c2']]),
          LockDelay: pick([0, 2e9]),
        }),
      ),
    () => session !== '' && harness.write(sessionDestroy, { id: session }),
    () =>
      harness.apply(
        tombstonesReaped({
          upToIndex: randomInt(random, harness.index + 1),
          nowMs: harness.env.clock.nowMs(),
        }),
      ),
    () =>
      harness.apply(
        updated({
          updates: [
            {
              node: pick(NODES),
              coordinate: { Vec: Array(8).fill(random.next()), Error: 1, Adjustment: 0, Height: 1e-5 },
            },
          ],
        }),
      ),
    () => harness.write(txnApply, { ops: randomTxn(harness, session) }),
    () => harness.write(txnApply, { ops: randomTxn(harness, session) }),
    () => harness.refusal(preparedQueryApply, randomQueryChange(harness, session)),
    () => harness.refusal(preparedQueryApply, randomQueryChange(harness, session)),
    () => harness.write(configEntryApply, randomConfigChange(random)),
    () => harness.apply(setAutopilot({ config: { ...DEFAULT_AUTOPILOT, MinQuorum: randomInt(random, 5) } })),
    () => harness.refusal(floatingRegister, randomFloating(random)),
    () => harness.refusal(floatingRegister, randomFloating(random)),
    () => harness.write(floatingAssign, { moves: randomMoves(harness) }),
    () =>
      harness.write(floatingResults, {
        node: pick(NODES),
        results: randomMoves(harness).map(({ id, generation }) => ({
          serviceId: id,
          generation,
          checkId: `f-${id}`,
          status: pick(['passing', 'critical']),
          output: pick(['', 'x']),
        })),
      }),
    () =>
      harness.refusal(floatingChecks, {
        id: pick(['s1', 's2', 's3']),
        node: pick(NODES),
        set: pick([[], [floatingCheck('extra', 's1', 'critical')]]),
        remove: pick([[], ['f-s1'], ['extra']]),
      }),
    () =>
      harness.write(floatingDeregister, {
        id: pick(['s1', 's2', 's3', 's9']),
        generation: 0,
        release: pick([true, false, false]),
      }),
  ];
  pick(kinds)();
}

function randomRegistration(random: SeededRandom) {
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const status = pick(['passing', 'critical', 'warning', '']);
  return registration(pick(NODES), {
    ID: pick(['', '', 'aaaaaaaa-0000-0000-0000-000000000001', 'aaaaaaaa-0000-0000-0000-000000000002']),
    Address: pick(['10.0.0.1', '10.0.0.2']),
    NodeMeta: pick([null, META, { rack: 'r2' }]),
    SkipNodeUpdate: pick([false, true]),
    Service: pick([
      null,
      service(pick(['s1', 's2', 'S1']), pick(NAMES), {
        Tags: pick([null, ['t1'], ['t1', 'T2', 't1']]),
        Port: randomInt(random, 3),
        Meta: pick([null, { 'bad key': 'x' }, { version: '1' }]),
        Address: pick(['', '10.1.0.1']),
        Connect: pick([{}, { Native: true }]),
      }),
      service('s3', 'proxy', {
        Kind: 'connect-proxy',
        Proxy: { DestinationServiceName: pick(['web', 'db']), Mode: '', MeshGateway: {}, Expose: {} },
      }),
    ]),
    Checks: pick([
      null,
      [
        check(pick(['c1', 'c2']), status, {
          ServiceID: pick(['', 's1', 's2', 's9']),
          Output: pick(['', 'x']),
        }),
      ],
      [check('c1', status), check('c2', 'passing', { ServiceID: 's1' })],
    ]),
  });
}

/** A random floating service, with IDs shared with direct registrations and sometimes a sidecar. */
function randomFloating(random: SeededRandom): FloatingRegistration {
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const id = pick(['s1', 's2', 'S1']);
  const checks = pick([[], [floatingCheck(`f-${id}`, id, pick(['passing', 'critical']))]]);
  const main = floatingPart(service(id, pick(NAMES), { Port: randomInt(random, 3) }), checks);
  const sidecar = { ...floatingPart(service('s3', 'proxy', { Kind: 'connect-proxy' }), []), isSidecar: true };
  return {
    node: registration(pick(NODES), { SkipNodeUpdate: pick([true, false]) }),
    parts: pick([[main], [main], [main, sidecar]]),
    replaceChecks: pick([true, false]),
  };
}

function randomMoves(harness: Harness): FloatingMove[] {
  const { random } = harness.env;
  return harness.value(floatingList, {}).map(({ id, generation }) => ({
    id,
    generation: randomInt(random, 4) === 0 ? generation - 1 : generation,
    node: NODES[randomInt(random, NODES.length)] ?? '',
  }));
}

function randomKvWrite(harness: Harness, session: string) {
  const { random } = harness.env;
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const verb = pick([
    'set',
    'set',
    'cas',
    'lock',
    'lock',
    'unlock',
    'delete',
    'delete-cas',
    'delete-tree',
  ] as const);
  const key = pick(KEYS);
  const current = harness.value(kvGet, { key })[0]?.ModifyIndex ?? 0;
  return kvWrite(verb, key, pick(['', 'v', 'w', 'x'.repeat(3000)]), {
    flags: pick([0, 42, 2 ** 53 - 1, 18446744073709551615n]),
    index: pick([current, current, 0, 1]),
    session,
  });
}

/** Operations on keys and on the catalog; about every second transaction has one that fails. */
function randomTxn(harness: Harness, session: string): TxnOp[] {
  const { random } = harness.env;
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const verb = () => pick(['set', 'set', 'set', 'cas', 'delete', 'delete-cas', 'get']);
  return Array.from({ length: 1 + randomInt(random, 4) }, (): TxnOp => {
    const write = randomKvWrite(harness, session);
    const request = randomRegistration(random);
    const [check] = request.Checks ?? [];
    switch (randomInt(random, 6)) {
      case 0:
        return txnNode(verb(), request.Node, { Address: request.Address });
      case 1:
        if (request.Service !== null) return txnService(verb(), request.Node, request.Service);
        return txnKv('get', write.key);
      case 2:
        if (check !== undefined) return txnCheck(verb(), { ...check, Node: request.Node });
        return txnKv('check-not-exists', write.key);
      default:
        return { ...txnKv(write.verb, write.key), ...write, index: String(write.index) };
    }
  });
}

function randomQueryChange(harness: Harness, session: string): QueryApplyArgs {
  const { random } = harness.env;
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const known = harness.value(preparedQueryList, {});
  const id = known.length === 0 ? '' : pick(known).ID;
  if (id !== '' && randomInt(random, 4) === 0) return { op: 'delete', id };
  const query = preparedQuery(pick(['q1', 'Q1', 'q2', 'geo-', '']), {
    Session: pick(['', session]),
    Template: pick([NO_TEMPLATE, { Type: 'name_prefix_match', Regexp: '(.*)', RemoveEmptyTags: false }]),
  });
  return id !== '' && randomInt(random, 2) === 0
    ? { op: 'update', query: { ...query, ID: id } }
    : { op: 'create', query };
}

function randomConfigChange(random: SeededRandom): ConfigEntryApplyArgs {
  const pick = <T>(items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const [kind, name] = pick([
    ['terminating-gateway', 'gw'],
    ['terminating-gateway', 'GW'],
    ['service-defaults', 'web'],
  ] as const);
  const entry = {
    Kind: kind,
    Name: name,
    Services: pick([null, [{ Name: 'web', SNI: 'x' }], [{ Name: '*' }]]),
  };
  return pick([
    { op: 'upsert', entry },
    { op: 'cas', entry, index: 0 },
    { op: 'delete', kind, name },
  ] as const);
}

const resultsOf = (harness: Harness) =>
  READ_CASES.map(({ name, ask }) => {
    const { value, index } = ask(harness);
    return { name, index, value: textOf(value) };
  });

function textOf(value: unknown): string {
  return JSON.stringify(value, (_, item: unknown) => (typeof item === 'bigint' ? `${item}n` : item));
}

describe('random histories', { tags: 'long' }, () => {
  it.each(['base', 'current'].flatMap((level) => [1, 2, 3, 4, 5, 6].map((seed) => [seed, level])))(
    'never miss a change, wake for it, and raise the index: seed %i at the %s level',
    async (seed, level) => {
      const harness = new Harness(seed);
      if (level === 'current') harness.raiseLevel();
      let before = resultsOf(harness);
      for (let i = 0; i < 400; i++) {
        const woken = new Set<string>();
        const stops = READ_CASES.map(({ name, ask }) =>
          harness.store.watches.watch(ask(harness).topics, () => woken.add(name)),
        );
        step(harness);
        const now = resultsOf(harness);
        for (const [at, after] of now.entries()) {
          const was = before[at];
          const where = `${after.name} at ${harness.index}`;
          expect(after.index, where).toBeGreaterThanOrEqual(was?.index ?? 0);
          if (after.value === was?.value) continue;
          expect(woken.has(after.name), `woken: ${where}`).toBe(true);
          expect(after.index, where).toBeGreaterThan(was?.index ?? 0);
        }
        for (const stop of stops) stop();
        if (i % 20 === 0) {
          // A server with an empty cache must return the same results.
          const other = new Harness(seed);
          await other.machine.restore(streamOf(await harness.snapshot()));
          expect(resultsOf(other)).toEqual(now);
        }
        before = now;
      }
    },
  );

  it.each([11, 12, 13, 14])(
    'a restored snapshot returns the same results and evolves identically: seed %i',
    async (seed) => {
      const harness = new Harness(seed);
      for (let i = 0; i < 500; i++) step(harness);
      const snapshot = await harness.snapshot();
      const restored = new Harness(seed + 100);
      await restored.machine.restore(streamOf(snapshot));
      expect(resultsOf(restored)).toEqual(resultsOf(harness));
      expect(await restored.snapshot()).toEqual(snapshot);

      const from = harness.index;
      for (let i = 0; i < 200; i++) step(harness);
      for (const [at, bytes] of harness.log.slice(from - BEFORE_FIRST).entries()) {
        restored.machine.apply(bytes, (from + at + 1) as LogIndex, 1 as Term);
      }
      expect(resultsOf(restored)).toEqual(resultsOf(harness));
      expect(await restored.snapshot()).toEqual(await harness.snapshot());
    },
  );

  it.each([21, 22])(
    'two state machines with the same log have identical results and snapshots: seed %i',
    async (seed) => {
      const harness = new Harness(seed);
      for (let i = 0; i < 300; i++) step(harness);
      const results = [0, 1].map(() => {
        const store = new Store();
        const machine = createStateMachine(store);
        const applied = harness.log.map((bytes, at) =>
          machine.apply(bytes, (BEFORE_FIRST + at + 1) as LogIndex, 1 as Term),
        );
        return { machine, applied };
      });
      expect(results[0]?.applied).toEqual(results[1]?.applied);
      const bytes: Buffer[] = [];
      for (const { machine } of results) {
        const chunks: Uint8Array[] = [];
        for await (const chunk of machine.snapshot().chunks()) chunks.push(Buffer.from(chunk));
        bytes.push(Buffer.concat(chunks));
      }
      expect(bytes[0]).toEqual(bytes[1]);
      expect(bytes[0]).toEqual(await harness.snapshot());
    },
  );
});

describe('snapshots', () => {
  it('are unaffected by later commands', async () => {
    const harness = new Harness(3);
    for (let i = 0; i < 100; i++) step(harness);
    const expected = await harness.snapshot();
    const view = harness.machine.snapshot();
    for (let i = 0; i < 200; i++) step(harness);
    const chunks: Uint8Array[] = [];
    for await (const chunk of view.chunks()) {
      step(harness);
      chunks.push(Buffer.from(chunk));
    }
    view.release();
    expect(Buffer.concat(chunks)).toEqual(expected);
    expect(await harness.snapshot()).not.toEqual(expected);
  });

  it('have chunks of at most 1 MiB, even with larger values', async () => {
    const harness = new Harness();
    harness.write(kvApply, kvWrite('set', 'big', 'x'.repeat(3 << 20)));
    const sizes: number[] = [];
    for await (const chunk of harness.machine.snapshot().chunks()) sizes.push(chunk.length);
    expect(sizes.length).toBeGreaterThan(3);
    expect(Math.max(...sizes)).toBeLessThanOrEqual(1 << 20);
    const restored = new Harness();
    await restored.machine.restore(streamOf(await harness.snapshot()));
    expect(restored.value(kvGet, { key: 'big' })).toEqual(harness.value(kvGet, { key: 'big' }));
  });

  it('replace the whole state and wake all watchers', async () => {
    const harness = new Harness();
    harness.write(kvApply, kvWrite('set', 'old', 'x'));
    const old = harness.read(kvGet, { key: 'old' });
    let wakes = 0;
    harness.store.watches.watch(old.topics, () => wakes++);
    await harness.machine.restore(streamOf(await new Harness().snapshot()));
    expect(wakes).toBe(1);
    expect(harness.value(kvGet, { key: 'old' })).toEqual([]);
  });

  const packr = new Packr({ useRecords: false });
  const frame = (value: unknown) => {
    const body = packr.pack(value);
    const header = Buffer.alloc(4);
    header.writeUInt32BE(body.length);
    return Buffer.concat([header, body]);
  };
  it.each([
    ['nothing', Buffer.alloc(0), 'unexpected end of data'],
    ['something else', frame({ format: 'tar' }), 'not a Proconsul snapshot'],
    [
      'a newer version',
      frame({ format: 'proconsul-state', version: 99 }),
      'has version 99, this server knows 1',
    ],
    [
      'an unknown table',
      Buffer.concat([frame({ format: 'proconsul-state', version: 1 }), frame('wonders')]),
      'has a table "wonders" that this server doesn\'t know',
    ],
    ['half a frame', Buffer.from([0, 0, 0]), 'ends within a frame'],
  ])('reject %s and leave the state unchanged', async (_, bytes, problem) => {
    const harness = new Harness();
    harness.write(kvApply, kvWrite('set', 'k', 'v'));
    const before = await harness.snapshot();
    await expect(harness.machine.restore(streamOf(bytes))).rejects.toThrow(problem);
    expect(await harness.snapshot()).toEqual(before);
  });

  it('are rejected if truncated at any offset', async () => {
    const harness = new Harness(5);
    for (let i = 0; i < 60; i++) step(harness);
    const bytes = await harness.snapshot();
    const empty = new Harness();
    for (let length = 0; length < bytes.length; length += Math.ceil(bytes.length / 97)) {
      await expect(empty.machine.restore(streamOf(bytes.subarray(0, length)))).rejects.toThrow();
    }
    expect(empty.value(kvList, { prefix: '' })).toEqual([]);
  });
});

describe('commands that this server does not know', () => {
  const machine = createStateMachine(new Store());
  const apply = (bytes: Uint8Array) => machine.apply(bytes, 1 as LogIndex, 1 as Term);

  it.each(['wonder', '__proto__', 'constructor'])('stop it: type %s', (type) => {
    expect(() => apply(encodeCommand({ type }))).toThrow(
      `log command of unknown type "${type}" at index 1: this server needs a newer release`,
    );
  });

  it('stop it: a newer version', () => {
    const bytes = encodeCommand({ type: 'kv' });
    bytes[0] = 9;
    expect(() => apply(bytes)).toThrow('log command has version 9, this server knows 1');
  });
});

it('a command that fails halfway is rolled back and returns an error, identically on every server', async () => {
  const harness = new Harness(7);
  for (let i = 0; i < 50; i++) step(harness);
  const before = await harness.snapshot();
  // No release logs such a command: the node is valid and the service is not.
  const { Service: _, ...request } = registration('half', {});
  const broken = encodeCommand({ type: 'register', request: { ...request, Service: { Service: 7 } } });
  const applied = harness.machine.apply(broken, 1000 as LogIndex, 1 as Term);
  expect(() => resultOf(applied)).toThrow('internal error: ');
  expect(await harness.snapshot()).toEqual(before);
});

it('keeps 64-bit flags exact through log, state and snapshot', async () => {
  const harness = new Harness();
  harness.write(kvApply, kvWrite('set', 'k', '', { flags: 18446744073709551615n }));
  harness.write(kvApply, kvWrite('set', 'l', '', { flags: 9007199254740991 }));
  const restored = new Harness();
  await restored.machine.restore(streamOf(await harness.snapshot()));
  for (const { store } of [harness, restored]) {
    expect(store.tables.kv.get('k')?.flags).toBe(18446744073709551615n);
    expect(store.tables.kv.get('l')?.flags).toBe(9007199254740991);
  }
  expect(restored.value(sessionGet, { id: 'x'.repeat(36) })).toEqual([]);
});
