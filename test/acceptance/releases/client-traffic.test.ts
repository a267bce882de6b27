/** The client's requests with default options, their times and the connections that they occupy equal those of earlier releases. */

import { Socket as UdpSocket } from 'node:dgram';
import { createRequire } from 'node:module';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import { elapse } from '../../../shared/client/testing/fake-server.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { isBefore, LAST_RELEASES, releaseBuild } from '../../releases.ts';
import { type Exchange, RecordingRegistry } from './recording-registry.ts';

const ROOT = join(import.meta.dirname, '../../..');
const WEB = { ID: 'web-1', Name: 'web' };
const INSTANCE = { ...WEB, Address: '127.0.0.1', Port: 8080 };
const HOLD = '/v1/agent/service/hold/';
const FAULT_MS = [22_000, 42_000];

/** Argument lists by method. Every other method is called with a name. */
const ARGUMENTS = {
  'agent.self': [[]],
  'agent.members': [[]],
  'agent.setMaintenance': [[true]],
  'agent.services.register': [[INSTANCE]],
  'agent.services.setMaintenance': [['web-1', true]],
  'agent.checks.register': [[{ Name: 'up', TTL: '1m' }]],
  'agent.checks.update': [['up', { Status: 'passing' }]],
  'catalog.datacenters': [[]],
  'catalog.nodes': [[]],
  'catalog.services': [[]],
  'catalog.watchNodes': [[]],
  'catalog.watchServices': [[]],
  'catalog.register': [[{ Node: 'a', Address: '127.0.0.1' }]],
  'catalog.deregister': [[{ Node: 'a' }]],
  'health.state': [['any']],
  'kv.put': [['a b/c', 'value']],
  'session.create': [[]],
  'session.list': [[]],
  changes: [[{ health: ['web'] }]],
  config: [['app/'], ['app'], ['empty'], [['app/', 'more/']]],
  elect: [['lock']],
  fetch: [['http://web.service.consul/a'], ['http://web.service.consul/a', { method: 'POST', body: 'b' }]],
  lock: [['lock']],
  read: [['/v1/status/peers']],
  register: [[WEB], [INSTANCE]],
  txn: [[[{ KV: { Verb: 'get', Key: 'a' } }]]],
  watch: [['/v1/catalog/nodes']],
};

/** The registry's behaviour from the time of the call. */
const SCENARIOS = {
  'a healthy registry': (_registry, wait) => wait(660_000),
  'no route for held requests': (registry, wait) => {
    registry.faultOf = (path) => (path.startsWith(HOLD) ? 404 : undefined);
    return wait(330_000);
  },
  'ended streams': later(undefined, true),
  'a restart': later('ECONNREFUSED', true),
  'later status 404': later(404),
  'later status 500': later(500),
  'later status 503': later(503),
  'later resets': later('ECONNRESET'),
  'later silence': later('silence'),
  ...Object.fromEntries(
    [403, 429, 500, 'ECONNREFUSED', 'ECONNRESET', 'silence'].map((fault) => [`only ${fault}`, only(fault)]),
  ),
};

/** When requests are held, in the scenarios where that differs from 0.5.0. */
const HELD_MS = {
  'ended streams': '10-22000 22000-102010',
  'a restart':
    '10-22000 22000-22010 22260-22270 22770-22780 23780-23790 25790-25800 29800-29810 34810-34820 39820-39830 44830-102010',
  'later status 503':
    '10-25170 25670-25680 26180-26190 27190-27200 29200-29210 33210-33220 38220-38230 43230-102010',
  'later resets': '10-25170',
  'later silence': '10-26160 26660-30160 30410-36160 36410-42160 42410-102010',
};

const isHeld = ({ request }: Exchange) => request.includes(HOLD);

/** Each is listed under "Client requests" in docs/reference/earlier-releases.md. `omit` removes it from a recording. */
const DIFFERENCES = [
  {
    since: '0.6.0',
    applies: ({ args, scenario }) => args[0] === INSTANCE && scenario in HELD_MS,
    omit: (all) => all.filter((each) => !isHeld(each)),
  },
  {
    since: '0.6.0',
    applies: ({ method, args, scenario }) =>
      method === 'register' && args[0] === INSTANCE && scenario === 'only ECONNRESET',
    omit: (all) => all.slice(0, 1),
  },
  {
    since: '0.9.0',
    applies: ({ method, args, scenario }) =>
      method === 'register' && args[0] === WEB && scenario === 'only ECONNRESET',
    omit: (all) => all.slice(0, 1),
  },
];

function later(fault, endsStreams = false) {
  return async (registry, wait) => {
    await wait(FAULT_MS[0]);
    registry.faultOf = () => fault;
    if (endsStreams) registry.endStreams();
    await wait(FAULT_MS[1] - FAULT_MS[0]);
    registry.faultOf = () => undefined;
    await wait(60_000);
  };
}

function only(fault) {
  return (registry, wait) => {
    registry.faultOf = () => fault;
    return wait(60_000);
  };
}

const libraryOf = (root: string) => createRequire(import.meta.url)(join(root, 'dist/client/index.js'));

function methodsOf(object: object): string[] {
  return Object.entries(object).flatMap(([name, member]) =>
    typeof member === 'function' ? name : methodsOf(member).map((each) => `${name}.${each}`),
  );
}

/** Calls a method, uses its result during the scenario, and closes it. */
async function record(root: string, method: string, args: unknown[], scenario: string): Promise<Exchange[]> {
  // Constant, so that one more random number does not shift all later delays.
  const random = { next: () => 0.5, bytes: (length) => new Uint8Array(length) };
  const env = { clock: new SimulatedClock(), random };
  const registry = new RecordingRegistry(env.clock);
  using _fetch = vi.spyOn(globalThis, 'fetch').mockImplementation(registry.fetch);
  using _warn = vi.spyOn(console, 'warn').mockReturnValue();
  using tcp = vi.spyOn(Socket.prototype, 'connect');
  using udp = vi.spyOn(UdpSocket.prototype, 'bind');
  const call = method
    .split('.')
    .reduce((object, name) => object[name], libraryOf(root).createClient({ env }));
  let result: Record<PropertyKey, CallableFunction>;
  const use = async () => {
    result = await call(...args);
    if (method === 'service') await result.fetch('/a');
    else if (method === 'elect') result = (await result.next()).value;
    else if (result?.[Symbol.asyncIterator]) for await (const _ of result);
  };
  const errors = [];
  const ended = SCENARIOS[scenario](registry, (ms) => elapse(env, ms));
  use().catch((error) => errors.push(error));
  await ended;
  result?.close?.();
  await elapse(env, 30_000);
  expect([...tcp.mock.calls, ...udp.mock.calls], 'connections that bypass fetch').toEqual([]);
  if (scenario === 'a healthy registry') expect(errors).toEqual([]);
  expect(registry.exchanges).not.toEqual([]);
  return registry.exchanges;
}

describe.each(LAST_RELEASES)('%s', (version) => {
  const { root } = releaseBuild(version);

  test.each(methodsOf(libraryOf(root).createClient()))('%s', async (method) => {
    for (const args of ARGUMENTS[method] ?? [['web']])
      for (const scenario of Object.keys(SCENARIOS)) {
        const released = await record(root, method, args, scenario);
        const current = await record(ROOT, method, args, scenario);
        const label = `${JSON.stringify(args)} with ${scenario}`;
        const [before, after] = [released, current].map((exchanges) =>
          DIFFERENCES.filter(({ since }) => isBefore(version, since)).reduce(
            (rest, { applies, omit }) => (applies({ method, args, scenario }) ? omit(rest) : rest),
            exchanges,
          ),
        );
        expect(after, label).toEqual(before);
      }
  });
});

test.each(Object.entries(HELD_MS))('held requests with %s', async (scenario, expected) => {
  const held = (await record(ROOT, 'register', [INSTANCE], scenario)).filter(isHeld);
  expect(held.map(({ startMs, endMs }) => `${startMs}-${endMs}`).join(' ')).toBe(expected);
});

test('a registration whose connections are reset is repeated for 15 s', async () => {
  const exchanges = await record(ROOT, 'register', [INSTANCE], 'only ECONNRESET');
  expect(new Set(exchanges.map(({ request }) => request)).size).toBe(1);
  expect([exchanges.length, exchanges.at(-1).endMs]).toEqual([17, 14_920]);
});
