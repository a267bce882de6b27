/**
 * Floating services on local agents backed by the real state store: gateway requests and leader placement.
 */

import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { permissionDenied, toConsulError } from '../../../shared/errors.ts';
import { silentLogger } from '../../../shared/log.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../shared/model/definitions.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import type { SimulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import type { Backend, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import { upgradeRequired } from '../../rpc/call-level.ts';
import type { ReadEndpoint, WriteEndpoint } from '../../rpc/endpoint.ts';
import {
  catalogDeregister,
  catalogRegister,
  floatingAssign,
  floatingDecline,
  floatingHostBound,
  floatingInventory,
  floatingList,
  floatingOnNode,
  floatingRegister,
  healthServiceNodes,
} from '../../rpc/endpoints.ts';
import { REFUSAL_MAX_AGE_MS } from '../../rpc/optional-call.ts';
import { levelRaised } from '../../server/level-gate.ts';
import { Harness, readHandler } from '../../server/testing/harness.ts';
import { check, healthArgs, registration, service } from '../../server/testing/samples.ts';
import { decided } from '../../server/virtual-agent/command.ts';
import { isSuccessor } from '../../state/table-indexes.ts';
import { MIN_PLACEMENTS } from '../local/local-state.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import { createLocalAgent } from '../registrar/local-agent.ts';
import type { LocalAgent } from '../registrar/types.ts';
import { CALLER } from '../testing/fake-backend.ts';

const FLOATING = { replacesChecks: false };
const DIRECT = { source: 'api', replaceExistingChecks: false } as const;

let harness: Harness;
let env: SimulatedEnv;
let agents: LocalAgent[];
let folder: string;

/** Calls the state store directly and supports blocking queries. */
const backend: Backend = {
  async read<Args, Result>(endpoint: ReadEndpoint<Args, Result>, args: Args, options: ReadOptions) {
    const { minIndex = 0, waitMs = 0, signal } = options;
    const block = { minIndex, waitMs: minIndex > 0 ? waitMs : 0, needsLeader: false, signal };
    const answer = await harness.readCache.block(readHandler(endpoint), args, block);
    return (await answer.leaderRead()) as ReadReply<Result>;
  },
  readJson: () => Promise.reject(new Error('not used')),
  readLocal: () => undefined,
  async write<Args, Result>(endpoint: WriteEndpoint<Args, Result>, args: Args) {
    // The leader's coordination is tested in test/sim/reachability.
    if (/Exchange|Decline|Heartbeat|Recheck|Drain|HandOver|Gateway|ReportChecks/.test(endpoint.name))
      throw permissionDenied();
    return harness.write(endpoint, args);
  },
};

async function startAgent(nodeName: string, rest: Partial<LocalAgentOptions> = {}): Promise<LocalAgent> {
  const agent = createLocalAgent({
    ...DEFAULT_CONFIG,
    nodeName,
    dataDir: undefined,
    backend,
    env,
    log: silentLogger,
    clusterSize: () => 3,
    ...rest,
  });
  agents.push(agent);
  await agent.start({ services: [], checks: [] });
  return agent;
}

let n1: LocalAgent;
let n2: LocalAgent;

beforeEach(async () => {
  harness = new Harness();
  env = harness.env;
  agents = [];
  folder = mkdtempSync(join(tmpdir(), 'proconsul-placement-'));
  for (const node of ['n1', 'n2'])
    harness.write(catalogRegister, registration(node, { Check: check('serfHealth', 'passing') }));
  n1 = await startAgent('n1', { dataDir: folder });
  n2 = await startAgent('n2');
  await settle();
});

afterEach(async () => {
  for (const agent of agents) await agent.stop();
  rmSync(folder, { recursive: true, force: true });
});

/** Long enough for pending syncs and the placement debounce. */
const settle = () => env.clock.advanceAsync(300);

const ttl = (rest: CheckDefinition = {}): CheckDefinition => ({
  CheckID: 'alive',
  Name: 'alive',
  TTL: 60e9,
  ...rest,
});
const web = (rest: Partial<ServiceDefinition> = {}): ServiceDefinition => ({
  Name: 'web',
  Checks: [ttl()],
  ...rest,
});
const catalog = () =>
  harness
    .value(healthServiceNodes, healthArgs('web'))
    .map(({ Node, Checks }) =>
      [
        Node.Node,
        ...Checks.filter(({ ServiceID }) => ServiceID !== '').map((c) => `${c.CheckID}=${c.Status}`),
      ].join(' '),
    );
const statuses = (agent: LocalAgent) => [...agent.checks().values()].map((c) => `${c.CheckID}=${c.Status}`);
const generation = () => harness.value(floatingList, {})[0]?.generation ?? 0;

async function move(node: string): Promise<void> {
  harness.write(floatingAssign, { moves: [{ id: 'web', generation: generation(), node }] });
  await settle();
}

async function failure(work: Promise<unknown>): Promise<string> {
  return work.then(
    () => 'no failure',
    (error: unknown) => toConsulError(error).message,
  );
}

describe('registering', () => {
  it('commits and applies the service locally before responding', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    expect([...n1.services().keys()]).toEqual(['web']);
    expect(catalog()).toEqual(['n1 alive=critical']);
  });

  it('lists placements rarely during a burst, and still takes over a moved service', async () => {
    await n2.previousRelease.place(CALLER, web({ ID: 'a' }), FLOATING);
    await settle();
    const read = vi.spyOn(backend, 'read');
    onTestFinished(() => read.mockRestore());
    for (let n = 0; n < 400; n++) {
      if (n === 250)
        harness.write(floatingAssign, { moves: [{ id: 'a', generation: generation(), node: 'n1' }] });
      await n1.previousRelease.place(CALLER, { Name: `host-${n}` }, FLOATING);
      await env.clock.advanceAsync(5);
    }
    expect(n1.services().has('a')).toBe(true);
    expect(read.mock.calls.filter(([{ name }]) => name === floatingOnNode.name).length).toBeLessThan(15);
  });

  it('commits results together, and singly while the servers refuse batches', async () => {
    const ids = ['a', 'b', 'c', 'd'];
    for (const ID of ids)
      await n1.previousRelease.place(CALLER, web({ ID, Checks: [ttl({ CheckID: ID })] }), FLOATING);
    await settle();
    const commit = backend.write;
    const write = vi.spyOn(backend, 'write');
    onTestFinished(() => write.mockRestore());
    write.mockImplementation((...call) => sleep(env.clock, 50).then(() => commit(...call)));
    const sent = async (status: 'passing' | 'warning') => {
      write.mockClear();
      for (const id of ids) {
        void n1.updateTtl(CALLER, id, status, '');
        await env.clock.advanceAsync(1);
      }
      await settle();
      expect(catalog()).toEqual(ids.map((id) => `n1 ${id}=${status}`));
      return write.mock.calls.map(([{ name }, args]) => args.results?.length ?? name);
    };
    expect(await sent('passing')).toEqual([1, 3]);
    write.mockRejectedValueOnce(permissionDenied());
    expect(await sent('warning')).toEqual([1, ...ids.map(() => 'Catalog.Register')]);
    await env.clock.advanceAsync(REFUSAL_MAX_AGE_MS - 100);
    expect(await sent('passing')).toEqual([1, 3]);
  });

  it('writes nothing to the disk, heartbeats included', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.updateTtl(CALLER, 'alive', 'passing', 'well');
    await n1.stop();
    const files = readdirSync(folder, { recursive: true, withFileTypes: true });
    expect(files.filter((entry) => entry.isFile())).toEqual([]);
  });

  it('again updates the service and keeps added checks unless they are replaced', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.registerCheck(CALLER, ttl({ CheckID: 'more', ServiceID: 'web', Status: 'warning' }));
    await n1.updateTtl(CALLER, 'alive', 'passing', '');
    await n1.previousRelease.place(CALLER, web({ Port: 81 }), FLOATING);
    await settle();
    expect(catalog()).toEqual(['n1 alive=passing more=warning']);
    expect(n1.services().get('web')?.Port).toBe(81);
    await n1.previousRelease.place(CALLER, web(), { ...FLOATING, replacesChecks: true });
    await settle();
    expect([catalog(), statuses(n1)]).toEqual([['n1 alive=passing'], ['alive=passing']]);
  });

  it('directly converts a floating service to a local one', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.registerService(CALLER, web({ Port: 81 }), DIRECT);
    await settle();
    expect(harness.value(floatingList, {})).toEqual([]);
    expect([catalog(), n1.services().get('web')?.Port]).toEqual([['n1 alive=critical'], 81]);
    expect(readdirSync(join(folder, 'services'))).toHaveLength(1);
  });

  it('waits until the leader has noticed that the agent is back', async () => {
    harness.write(catalogRegister, registration('n1', { Check: check('serfHealth', 'critical') }));
    const registered = n1.previousRelease.place(CALLER, web(), FLOATING);
    await settle();
    harness.write(catalogRegister, registration('n1', { Check: check('serfHealth', 'passing') }));
    await settle();
    await registered;
    expect(catalog()).toEqual(['n1 alive=critical']);
    harness.write(catalogRegister, registration('n2', { Check: check('serfHealth', 'critical') }));
    const refused = failure(n2.previousRelease.place(CALLER, web(), FLOATING));
    await env.clock.advanceAsync(6000);
    expect(await refused).toMatch(/is not known to be alive/);
  });
});

describe('moving', () => {
  it('keeps the last status and restarts the TTL', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.updateTtl(CALLER, 'alive', 'warning', 'slow');
    await settle();
    await env.clock.advanceAsync(50_000);
    await move('n2');
    expect([statuses(n1), statuses(n2), catalog()]).toEqual([[], ['alive=warning'], ['n2 alive=warning']]);
    await env.clock.advanceAsync(50_000);
    expect(catalog()).toEqual(['n2 alive=warning']);
    await n2.updateTtl(CALLER, 'alive', 'passing', '');
    await settle();
    expect(catalog()).toEqual(['n2 alive=passing']);
    await env.clock.advanceAsync(61_000);
    expect(catalog()).toEqual(['n2 alive=critical']);
  });

  it('away and back uses the status reported by the intermediate agent', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.updateTtl(CALLER, 'alive', 'warning', '');
    await settle();
    await move('n2');
    await n2.updateTtl(CALLER, 'alive', 'passing', '');
    await settle();
    await move('n1');
    expect([statuses(n1), statuses(n2), catalog()]).toEqual([['alive=passing'], [], ['n1 alive=passing']]);
  });

  it('preserves maintenance mode and added checks', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.setServiceMaintenance(CALLER, 'web', true, 'work');
    await n1.registerCheck(CALLER, ttl({ CheckID: 'more', ServiceID: 'web' }));
    await n1.deregisterCheck(CALLER, 'alive');
    await move('n2');
    expect(catalog()).toEqual(['n2 _service_maintenance:web=critical more=critical']);
    await n2.setServiceMaintenance(CALLER, 'web', false, '');
    expect(catalog()).toEqual(['n2 more=critical']);
  });

  it('includes the sidecar', async () => {
    const Connect = { SidecarService: { Name: '' } };
    await n1.previousRelease.place(CALLER, web({ Port: 80, Connect }), FLOATING);
    expect([...n1.services().keys()]).toEqual(['web', 'web-sidecar-proxy']);
    await move('n2');
    expect([[...n1.services().keys()], [...n2.services().keys()]]).toEqual([
      [],
      ['web', 'web-sidecar-proxy'],
    ]);
    await n2.deregisterService(CALLER, 'web');
    expect([...n2.services().keys()]).toEqual([]);
  });

  it('marks a script check critical when the next agent may not run it', async () => {
    await n1.stop();
    n1 = await startAgent('n1', { enableScriptChecks: true });
    const script = ttl({ TTL: 0, ScriptArgs: ['/bin/true'], Interval: 3600e9, Status: 'passing' });
    await n1.previousRelease.place(CALLER, web({ Checks: [script] }), FLOATING);
    await move('n2');
    await env.clock.advanceAsync(120_000);
    expect(catalog()).toEqual(['n2 alive=critical']);
  });

  it('supports definitions written by 0.1.0', async () => {
    const indexes = { CreateIndex: 0, ModifyIndex: 0 };
    const alive = { ...check('alive', 'passing', { ServiceID: 'web' }), ...indexes };
    const old = { id: 'alive', name: 'alive', scriptArgs: [], header: {}, http: '', h2pingUseTls: true };
    const definition = { ...old, ttlMs: 10_000, intervalMs: 0, tlsSkipVerify: false } as CheckDefinition;
    const part = { service: { ...service('web', 'web'), ...indexes }, token: '', isSidecar: false };
    const parts = [{ ...part, checks: [{ check: alive, definition }] }];
    harness.write(floatingRegister, { node: registration('n1'), parts, replaceChecks: false });
    await settle();
    expect([catalog(), statuses(n1)]).toEqual([['n1 alive=passing'], ['alive=passing']]);
    await env.clock.advanceAsync(15_000);
    expect(catalog()).toEqual(['n1 alive=critical']);
  });

  it("ends when the agent's configuration defines a service with the same ID", async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.updateTtl(CALLER, 'alive', 'passing', '');
    await n1.reloadDefinitions({ services: [web({ Port: 99 })], checks: [] });
    await env.clock.advanceAsync(20_000);
    expect(harness.value(floatingList, {})).toEqual([]);
    expect([n1.services().get('web')?.Port, catalog()]).toEqual([99, ['n1 alive=passing']]);
  });
});

describe("a placement with the ID of an agent's own service", () => {
  const ports = () => [n1, n2].map((agent) => agent.services().get('web')?.Port);

  /** Moves the floating service to n2 while the catalog lacks that agent's own, as after its return. */
  async function collide(decline: () => boolean): Promise<void> {
    await n1.previousRelease.place(CALLER, web({ Port: 1 }), FLOATING);
    await n2.registerService(CALLER, web({ Port: 2 }), DIRECT);
    await settle();
    const { write } = backend;
    vi.spyOn(backend, 'write').mockImplementation(async (endpoint, ...rest) =>
      endpoint === floatingDecline ? decline() : write(endpoint, ...rest),
    );
    onTestFinished(() => void vi.restoreAllMocks());
    harness.write(catalogDeregister, { Datacenter: '', Node: 'n2', ServiceID: 'web', CheckID: '' });
    await move('n2');
  }

  it.each([
    ['a server is not upgraded', upgradeRequired('Floating.Decline', 11, ['s1'])],
    ["the agent's token is denied", permissionDenied()],
  ])('is declined later if %s', async (_, error) => {
    let isRefused = true;
    await collide(() => {
      if (isRefused) throw error;
      harness.write(floatingAssign, { moves: [{ id: 'web', generation: generation(), node: 'n1' }] });
      return true;
    });
    await env.clock.advanceAsync(200_000);
    expect(ports()).toEqual([undefined, 2]);
    isRefused = false;
    await env.clock.advanceAsync(20_000);
    expect([ports(), catalog().length]).toEqual([[1, 2], 2]);
  });

  it('replaces that service if no other agent can take it', async () => {
    await collide(() => false);
    expect(ports()).toEqual([undefined, 1]);
  });
});

describe('restarting', () => {
  it("reloads the agent's placements from the servers", async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await n1.updateTtl(CALLER, 'alive', 'passing', '');
    await settle();
    await n1.stop();
    n1 = await startAgent('n1', { dataDir: folder });
    await settle();
    await env.clock.advanceAsync(30_000);
    expect([statuses(n1), catalog()]).toEqual([['alive=passing'], ['n1 alive=passing']]);
  });
});

describe('deregistering', () => {
  it('through a gateway removes a service placed on another agent', async () => {
    await n1.previousRelease.place(CALLER, web(), FLOATING);
    await expect(n2.deregisterService(CALLER, 'web')).rejects.toThrow('Unknown service ID "web"');
    expect(catalog()).toHaveLength(1);
    await n2.deregisterService(CALLER, 'web', { isFloating: true });
    await settle();
    expect([catalog(), [...n1.services().keys()]]).toEqual([[], []]);
    await env.clock.advanceAsync(130_000);
    expect(catalog()).toEqual([]);
  });

  it('happens to a service that was critical for too long', async () => {
    const checks = [ttl({ TTL: 10e9, DeregisterCriticalServiceAfter: 60e9 })];
    await n1.previousRelease.place(CALLER, web({ Checks: checks }), FLOATING);
    await env.clock.advanceAsync(15_000);
    expect(catalog()).toEqual(['n1 alive=critical']);
    await env.clock.advanceAsync(110_000);
    expect(catalog()).toEqual([]);
  });
});

describe('a full sync with many placements', () => {
  const fullSync = () => env.clock.advanceAsync(121_000);
  const entries = () => harness.value(healthServiceNodes, healthArgs('web'));
  const contents = () =>
    JSON.stringify(entries(), (key, value) => (key.endsWith('Index') ? undefined : value));
  const overwrite = (fields: object) =>
    harness.write(catalogRegister, registration('n2', { SkipNodeUpdate: true, ...fields }));

  beforeEach(async () => {
    for (let n = 0; n < MIN_PLACEMENTS; n++) {
      const Checks = [ttl({ CheckID: `c${n}`, TTL: 3600e9, Status: n === 0 ? 'critical' : 'passing' })];
      await n2.previousRelease.place(
        CALLER,
        web({ ID: `s${n}`, Address: '192.0.2.1', Port: 80, Checks }),
        FLOATING,
      );
    }
    await n2.registerService(CALLER, web({ ID: 'own', Checks: [] }), DIRECT);
    await settle();
  });

  it('transfers no healthy floating service, and writes nothing', async () => {
    const [read, write] = [vi.spyOn(backend, 'read'), vi.spyOn(backend, 'write')];
    onTestFinished(() => void vi.restoreAllMocks());
    await fullSync();
    const names = [...read.mock.calls, ...write.mock.calls].flatMap(([{ name }, args]) =>
      (args.node ?? args.Node) === 'n2' && /^(Catalog|Health)|Inventory|Results/.test(name) ? name : [],
    );
    expect(new Set(names)).toEqual(new Set([floatingInventory.name]));
    const { services, unverified } = harness.value(floatingInventory, { node: 'n2' });
    expect([services.map(({ ID }) => ID), unverified]).toEqual([['own', 's0'], ['s0']]);
  });

  it.each([
    ['current servers', undefined],
    ['a token without node:write', permissionDenied()],
  ])('repairs changes to the catalog with %s', async (_, refusal) => {
    const { read } = backend;
    vi.spyOn(backend, 'read').mockImplementation((endpoint, ...rest) =>
      refusal && endpoint === floatingInventory ? Promise.reject(refusal) : read(endpoint, ...rest),
    );
    onTestFinished(() => void vi.restoreAllMocks());
    const before = contents();
    overwrite({ Check: { ...n2.checks().get('c0'), Status: 'passing' } });
    overwrite({ Check: { ...n2.checks().get('c1'), Status: 'warning' } });
    overwrite({ Check: { ...n2.checks().get('c2'), Notes: 'changed' } });
    overwrite({ Check: { ...n2.checks().get('c3'), CheckID: 'added' } });
    overwrite({ Service: { ...n2.services().get('s4'), Port: 81 } });
    overwrite({ Service: service('stray', 'web') });
    harness.write(catalogDeregister, { Datacenter: '', Node: 'n2', ServiceID: '', CheckID: 'c5' });
    harness.write(catalogDeregister, { Datacenter: '', Node: 'n2', ServiceID: 'own', CheckID: '' });
    await fullSync();
    expect(contents()).toBe(before);
  });

  it('restores the entries of a node that was removed and added again', async () => {
    harness.write(catalogDeregister, { Datacenter: '', Node: 'n2', ServiceID: '', CheckID: '' });
    overwrite({});
    await fullSync();
    expect(entries()).toHaveLength(MIN_PLACEMENTS + 1);
  });
});

it("accepts a long list that the agent's own writes overtake", async () => {
  const register = (ID: string) => n2.previousRelease.place(CALLER, web({ ID, Checks: [] }), FLOATING);
  for (let n = 0; n <= MIN_PLACEMENTS; n++) await register(`s${n}`);
  await env.clock.advanceAsync(2000);
  const { read } = backend;
  let lists = 0;
  vi.spyOn(backend, 'read').mockImplementation(async (endpoint, args, options) => {
    const reply = await read(endpoint, args, options);
    if (endpoint === floatingOnNode && args.node === 'n2') await register(`new${lists++}`);
    return reply;
  });
  onTestFinished(() => void vi.restoreAllMocks());
  harness.write(catalogDeregister, { Datacenter: '', Node: 'n2', ServiceID: 's0', CheckID: '' });
  for (let round = 0; round < 15; round++) await settle();
  expect([lists, n2.services().has('s0'), n2.services().has('new0')]).toEqual([1, false, true]);
});

it('does not mark the cluster as a successor when a caller creates a service', async () => {
  harness.apply(levelRaised({ level: 7 }));
  await n1.previousRelease.place(CALLER, web(), { ...FLOATING, replacesChecks: true, cas: 0 });
  expect([catalog(), isSuccessor(harness.store.tables)]).toEqual([['n1 alive=critical'], false]);
});

it('an instance without an address is host-bound only if it has a port', async () => {
  for (const definition of [
    { Name: 'blackbox', Meta: { instance: 'https://shop.example.test' } },
    { Name: 'check', Check: { TTL: 30e9 } },
    { Name: 'port', Port: 80 },
    { Name: 'socket', SocketPath: '/run/a.sock' },
  ])
    await n1.previousRelease.place(CALLER, definition, FLOATING);
  await n1.setServiceMaintenance(CALLER, 'blackbox', true, '');
  await settle();
  const { value } = await backend.read(floatingHostBound, {}, {});
  expect(value.map(({ ID }) => ID).sort()).toEqual(['port']);
});

it('removes an instance that shares its ID once it has been critical for 72 hours', async () => {
  harness.raiseLevel();
  for (const ID of ['web', 'other'])
    await n1.previousRelease.place(CALLER, web({ ID, Checks: [ttl({ CheckID: ID })] }), FLOATING);
  harness.apply(
    decided({ drops: [], outcome: { warnings: [] }, shared: [{ serviceId: 'web', item: 'service web' }] }),
  );
  await env.clock.advanceAsync(71 * 3_600_000);
  expect(catalog()).toHaveLength(2);
  await env.clock.advanceAsync(2 * 3_600_000);
  expect(catalog()).toEqual(['n1 other=critical']);
});

it("an instance that shares its ID keeps one check's longer delay, although another check has none", async () => {
  harness.raiseLevel();
  const Checks = [ttl({ DeregisterCriticalServiceAfter: 75 * 3600e9 }), ttl({ CheckID: 'more' })];
  await n1.previousRelease.place(CALLER, web({ Checks }), FLOATING);
  harness.apply(
    decided({ drops: [], outcome: { warnings: [] }, shared: [{ serviceId: 'web', item: 'service web' }] }),
  );
  await env.clock.advanceAsync(74 * 3_600_000);
  expect(catalog()).toHaveLength(1);
  await env.clock.advanceAsync(2 * 3_600_000);
  expect(catalog()).toEqual([]);
});

it("still knows that hosts share the ID of a lost cluster's service", async () => {
  harness.raiseLevel();
  await n1.previousRelease.place(CALLER, web(), FLOATING);
  harness.apply(
    decided({ drops: [], outcome: { warnings: [] }, shared: [{ serviceId: 'web', item: 'service web' }] }),
  );
  await settle();
  n1.clusterReplaced();
  expect(n1.sharingInstance('check', 'alive')?.ID).toBe('web');
  await eventually(() => expect(readdirSync(folder)).toContain('orphaned-services'));
  await n1.stop();
  const unreachable = () => Promise.reject(new Error('no servers'));
  const restarted = await startAgent('n1', {
    dataDir: folder,
    backend: { ...backend, read: unreachable, write: unreachable },
  });
  expect(restarted.services().has('web')).toBe(true);
  expect(restarted.sharingInstance('check', 'alive')?.ID).toBe('web');
});
