import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { ServiceReads } from './service-reads.ts';

const COUNT = 200;
const ARGS = { service: 'web', tags: [], kind: 'service' };
const OPTIONS = { datacenter: '', token: '', consistency: 'stale' };

const instance = (n: number, Port = 80) => ({
  Node: { Node: `host-${n}`, Address: '10.0.0.1' },
  Service: { ID: 'web', Service: 'web', Port, CreateIndex: 1 },
  Checks: [],
});

function setUp(isServer: boolean, maxBytes?: number) {
  const { clock } = simulatedEnv(1);
  const entries = new Map(Array.from({ length: COUNT }, (_, n) => [n, instance(n)]));
  const changed = [0, 0];
  const state = { visibility: 'all', sent: 0 };
  const reply = ({ name }, { since = 0 }) => {
    const hosts = since === 0 ? [...entries.keys()] : changed.slice(since + 1);
    const Nodes = hosts.flatMap((n) => (state.visibility === 'all' || n > 0 ? (entries.get(n) ?? []) : []));
    const Changed = since === 0 ? [] : hosts.map((n) => ({ Node: `host-${n}`, ServiceID: 'web' }));
    state.sent += Nodes.length;
    const changes = { Since: since, Visibility: state.visibility, Changed, Nodes };
    return { meta: { index: changed.length - 1 }, value: name === 'Health.ServiceNodes' ? Nodes : changes };
  };
  const backend = {
    ...(isServer && { leaderlessMs: () => undefined }),
    readLocal: (endpoint, args) => (isServer ? reply(endpoint, args) : undefined),
    read: async (endpoint, args) => reply(endpoint, args),
    async readJson(endpoint, args) {
      const { meta, value } = reply(endpoint, args);
      return { meta, body: Buffer.from(JSON.stringify(value)) };
    },
  };
  const reads = new ServiceReads(backend, clock, maxBytes);
  const lookUp = async () => ((await reads.local(ARGS, '')) ?? (await reads.read(ARGS, OPTIONS))).value;
  const change = (n: number, entry?: object) => {
    if (entry === undefined) entries.delete(n);
    else entries.set(n, entry);
    changed.push(n);
  };
  return { clock, entries, state, lookUp, change };
}

describe.each([
  ['a server', true],
  ['a client agent', false],
])('%s', (_name, isServer) => {
  test('reads only the changes of a large service', async () => {
    const { state, lookUp, change } = setUp(isServer);
    const first = await lookUp();
    expect(await lookUp()).toBe(first);
    state.sent = 0;
    change(3, instance(3, 81));
    change(4);
    const second = await lookUp();
    expect(second).toHaveLength(COUNT - 1);
    expect(second.filter((entry) => !first.includes(entry))).toMatchObject([{ Service: { Port: 81 } }]);
    expect(state.sent).toBe(1);
  });

  test('reads everything again when the permissions change, and after five minutes', async () => {
    const { clock, entries, state, lookUp } = setUp(isServer);
    await lookUp();
    state.visibility = 'some';
    expect(await lookUp()).toHaveLength(COUNT - 1);
    entries.delete(9);
    for (let minute = 0; minute < 5; minute++) {
      await lookUp();
      clock.advance(60_000);
    }
    expect(await lookUp()).toHaveLength(COUNT - 2);
  });

  test('answers without a copy if none fits', async () => {
    const { lookUp, change } = setUp(isServer, 1000);
    await lookUp();
    change(4);
    expect(await lookUp()).toHaveLength(COUNT - 1);
  });
});

test('simultaneous first lookups at a client agent share one complete read', async () => {
  const { state, lookUp } = setUp(false);
  await Promise.all([lookUp(), lookUp(), lookUp()]);
  expect(state.sent).toBe(COUNT);
});
