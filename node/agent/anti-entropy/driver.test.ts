import { beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { noClusterLeader, permissionDenied, refused } from '../../../shared/errors.ts';
import { createLogger, formatLogLine, type Logger, type LogRecord } from '../../../shared/log.ts';
import { BLANK_CHECK, BLANK_SERVICE, NO_INDEXES, type Service } from '../../../shared/model/catalog.ts';
import { type SimulatedEnv, simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { connectionLost } from '../../rpc/rpc-errors.ts';
import { LocalState } from '../local/local-state.ts';
import { FakeBackend } from '../testing/fake-backend.ts';
import { type AntiEntropy, createAntiEntropy } from './driver.ts';
import { scaleFactor, serverJoinedDelayMs } from './timing.ts';

const node = {
  nodeName: 'n1',
  nodeId: 'id-1',
  nodeAddress: '127.0.0.1',
  taggedAddresses: { lan: '127.0.0.1' },
  nodeMeta: { 'consul-network-segment': '' },
  datacenter: 'dc1',
};

let env: SimulatedEnv;
let backend: FakeBackend;
let state: LocalState;
let sync: AntiEntropy;
let lines: string[];
let refusalReports: boolean[];

beforeEach(() => {
  env = simulatedEnv(1);
  backend = new FakeBackend();
  state = new LocalState();
  lines = [];
  refusalReports = [];
  sync = createSync(1, 300_000);
});

function createSync(
  clusterSize: number,
  checkUpdateIntervalMs: number,
  fullSyncIntervalMs = 60_000,
): AntiEntropy {
  return createAntiEntropy({
    env,
    log: collectingLog(),
    backend,
    state,
    node: () => node,
    clusterSize: () => clusterSize,
    fullSyncIntervalMs,
    checkUpdateIntervalMs,
    agentToken: () => 'agent',
    defaultToken: () => 'default',
    fileToken: () => 'file',
    onMisplaced: () => {},
    onEditSynced: async () => {},
    onSyncRefused: (isRefused) => refusalReports.push(isRefused),
  });
}

function collectingLog(): Logger {
  const write = (record: LogRecord) => {
    lines.push(formatLogLine({ ...record, timeMs: 0 }).slice('1970-01-01T00:00:00.000Z '.length));
  };
  return createLogger('agent', [{ wants: (level) => level !== 'DEBUG', write }], () => 0);
}

function setService(id: string, fields: Partial<Service> = {}, token = ''): void {
  const service: Service = {
    ...BLANK_SERVICE,
    ...NO_INDEXES,
    ID: id,
    Service: id,
    Tags: [],
    ...fields,
  };
  state.setService({ service, token, source: 'api', isSidecar: false });
}

function setCheck(id: string, serviceId = '', status = 'critical'): void {
  const service = state.services().get(serviceId);
  state.setCheck({
    check: {
      ...BLANK_CHECK,
      ...NO_INDEXES,
      Node: 'n1',
      CheckID: id,
      Name: id,
      Status: status,
      ServiceID: serviceId,
      ServiceName: service?.Service ?? '',
      ServiceTags: service?.Tags ?? [],
      Type: 'ttl',
    },
    definition: undefined,
    token: '',
    source: 'api',
    criticalSinceMs: undefined,
  });
}

const settle = () => env.clock.advanceAsync(0);

describe('the first full sync', () => {
  it('registers restored items and removes unknown ones', async () => {
    setService('web');
    setCheck('c', 'web');
    backend.services.set('old', { ...structuredClone(state.services().get('web') as Service), ID: 'old' });
    backend.node = {
      ID: 'id-1',
      Node: 'n1',
      Address: '',
      Datacenter: 'dc1',
      TaggedAddresses: { lan: '127.0.0.1' },
      Meta: { 'consul-network-segment': '' },
      CreateIndex: 1,
      ModifyIndex: 1,
    };
    sync.start();
    await settle();
    expect(backend.log()).toEqual(['register web+c', 'deregister old']);
    expect([...backend.services.keys()]).toEqual(['web']);
    expect(lines).toEqual([
      '[INFO]  agent: Synced service: service=web',
      '[INFO]  agent: Synced check: check=c',
      '[INFO]  agent: Deregistered service: service=old',
    ]);
  });

  it('skips items that are already in the catalog', async () => {
    setService('web');
    sync.start();
    await settle();
    const again = new FakeBackend();
    Object.assign(again, { node: backend.node });
    for (const [id, service] of backend.services) again.services.set(id, service);
    backend = again;
    sync.stop();
    state = new LocalState();
    sync = createSync(1, 300_000);
    setService('web');
    sync.start();
    await settle();
    expect(again.log()).toEqual([]);
  });

  it('registers the node even without services or checks', async () => {
    sync.start();
    await settle();
    expect(backend.log()).toEqual(['node']);
    expect(backend.node?.ID).toBe('id-1');
    expect(lines).toEqual(['[INFO]  agent: Synced node info']);
  });

  it('sends the node with the first registration only', async () => {
    setService('a');
    sync.start();
    await settle();
    setService('b');
    await settle();
    expect(backend.log()).toEqual(['register a', 'register b']);
    const skips = backend.writes.map(({ args }) => Reflect.get(args as object, 'SkipNodeUpdate'));
    expect(skips).toEqual([false, true]);
  });
});

describe('full syncs', () => {
  it('repeat within one to two intervals and repair the catalog', async () => {
    setService('web');
    sync.start();
    await settle();
    backend.services.clear();
    await env.clock.advanceAsync(59_000);
    expect(backend.services.size).toBe(0);
    await env.clock.advanceAsync(61_000);
    expect([...backend.services.keys()]).toEqual(['web']);
  });

  it('come less often in a larger cluster', async () => {
    expect([1, 128, 129, 256, 257, 512, 513, 1024].map(scaleFactor)).toEqual([1, 1, 2, 2, 3, 3, 4, 4]);
    sync.stop();
    sync = createSync(1024, 300_000);
    sync.start();
    await settle();
    const before = backend.reads;
    await env.clock.advanceAsync(239_000);
    expect(backend.reads).toBe(before);
    await env.clock.advanceAsync(241_000);
    expect(backend.reads).toBeGreaterThan(before);
  });

  it('are retried 15 to 30 s after a failure', async () => {
    backend.failure = noClusterLeader();
    setService('web');
    sync.start();
    await settle();
    expect(lines).toEqual([
      '[WARN]  agent.anti_entropy: failed to sync remote state: error="No cluster leader"',
    ]);
    backend.failure = undefined;
    await env.clock.advanceAsync(14_999);
    expect(backend.services.size).toBe(0);
    await env.clock.advanceAsync(15_001);
    expect(backend.services.size).toBe(1);
  });

  it('log an error once they have failed for a minute', async () => {
    backend.failure = noClusterLeader();
    sync.start();
    await env.clock.advanceAsync(59_000);
    expect(lines.join()).not.toContain('[ERROR]');
    await env.clock.advanceAsync(32_000);
    expect(lines.at(-1)).toMatch(/^\[ERROR\] .*failed to sync remote state/);
  });

  it('wait for an election instead of failing', async () => {
    backend.knownLeader = false;
    const read = backend.read.bind(backend);
    backend.read = (endpoint, args, options) => {
      // A server holds a default read until it has a leader.
      if (options.consistency === 'default') backend.knownLeader = true;
      return read(endpoint, args, options);
    };
    setService('web');
    sync.start();
    await settle();
    expect(lines.filter((line) => /^\[(WARN|ERROR)\]/.test(line))).toEqual([]);
    expect([...backend.services.keys()]).toEqual(['web']);
  });

  it('ignore a server that has no leader', async () => {
    backend.knownLeader = false;
    setService('web');
    sync.start();
    await settle();
    expect(lines).toEqual([
      '[WARN]  agent.anti_entropy: failed to sync remote state: error="No cluster leader"',
    ]);
    expect(backend.log()).toEqual([]);
  });

  it('are spread over 21 s when a server joins a cluster of 5,000 agents', () => {
    expect(serverJoinedDelayMs(5000, { next: () => 0.5, bytes: () => new Uint8Array() })).toBe(10_500);
  });

  it('follow within 3 s when a server joins', async () => {
    backend.failure = noClusterLeader();
    setService('web');
    sync.start();
    await settle();
    backend.failure = undefined;
    sync.serverJoined();
    await env.clock.advanceAsync(3_000);
    expect(backend.services.size).toBe(1);
  });

  it('stop with the agent', async () => {
    sync.start();
    await settle();
    sync.stop();
    const before = backend.reads;
    await env.clock.advanceAsync(600_000);
    expect(backend.reads).toBe(before);
  });
});

describe('changes', () => {
  beforeEach(async () => {
    sync.start();
    await settle();
    backend.writes.length = 0;
  });

  it('in one event loop turn are batched', async () => {
    setService('web');
    setCheck('a', 'web');
    setCheck('b', 'web');
    state.removeCheck('b');
    await settle();
    expect(backend.log()).toEqual(['register web+a', 'deregister check:b']);
  });

  it('are pushed before the caller gets a response', async () => {
    setService('web');
    await sync.pushed(['web'], []);
    expect([...backend.services.keys()]).toEqual(['web']);
  });

  it('are sent concurrently up to the limit', async () => {
    let open = () => {};
    backend.gate = new Promise((resolve) => {
      open = resolve;
    });
    const ids = Array.from({ length: 200 }, (_, i) => `s${i}`);
    for (const id of ids) setService(id);
    const pushed = sync.pushed(ids, []);
    await settle();
    expect(backend.inFlight).toBe(64);
    open();
    await pushed;
    expect(backend.maxInFlight).toBe(64);
    expect(backend.services.size).toBe(200);
  });

  it('are sent immediately for status and deferred for output only', async () => {
    setCheck('mem', '', 'passing');
    await settle();
    backend.writes.length = 0;
    state.report('mem', { status: 'passing', output: 'one' }, 0);
    await env.clock.advanceAsync(149_000);
    expect(backend.log()).toEqual([]);
    state.report('mem', { status: 'passing', output: 'two' }, 0);
    await env.clock.advanceAsync(301_000);
    expect(backend.log()).toEqual(['register check:mem']);
    expect(backend.checks.get('mem')?.Output).toBe('two');
    state.report('mem', { status: 'warning', output: 'three' }, 0);
    await settle();
    expect(backend.checks.get('mem')?.Status).toBe('warning');
  });

  it('to output are sent immediately when a lasting error follows an interrupted probe', async () => {
    const fail = async (output, isInterrupted = false) => {
      state.report('mem', { status: 'critical', output, isInterrupted }, 0);
      await settle();
      return backend.checks.get('mem')?.Output;
    };
    setCheck('mem', '', 'passing');
    await fail('closed', true);
    expect(await fail('reset', true)).toBe('closed');
    expect(await fail('refused')).toBe('refused');
    expect(await fail('timeout')).toBe('refused');
  });

  it('to output are sent with a subsequent status change', async () => {
    setCheck('mem', '', 'passing');
    await settle();
    backend.writes.length = 0;
    state.report('mem', { status: 'passing', output: 'one' }, 0);
    state.report('mem', { status: 'critical', output: 'two' }, 0);
    await env.clock.advanceAsync(500_000);
    expect(backend.log()).toEqual(['register check:mem']);
  });

  it('to output are sent immediately when the interval is 0', async () => {
    sync.stop();
    state = new LocalState();
    sync = createSync(1, 0);
    setCheck('mem', '', 'passing');
    sync.start();
    await settle();
    state.report('mem', { status: 'passing', output: 'one' }, 0);
    await settle();
    expect(backend.checks.get('mem')?.Output).toBe('one');
  });

  it('are held while paused and sent by a full sync on resume', async () => {
    sync.pause();
    setService('web');
    await sync.pushed(['web'], []);
    await settle();
    expect(backend.log()).toEqual([]);
    sync.resume();
    await settle();
    expect(backend.log()).toEqual(['register web']);
  });

  it('use the token of the item', async () => {
    setService('mine', {}, 'secret');
    setService('plain');
    await settle();
    expect(backend.writes.map((write) => write.token)).toEqual(['secret', 'default']);
  });

  it("remove with the caller's token, also after an outage, and with the agent's if nobody asked", async () => {
    for (const id of ['web', 'db', 'reaped']) setService(id);
    setCheck('maintenance', 'db');
    await settle();
    backend.failure = noClusterLeader();
    state.removeService('web', false, 'ada');
    state.removeCheck('maintenance', false, 'bob');
    state.removeService('reaped');
    await settle();
    backend.failure = undefined;
    backend.writes.length = 0;
    await env.clock.advanceAsync(30_000);
    expect(
      backend
        .log()
        .map((write, i) => `${write} as ${backend.writes[i]?.token}`)
        .sort(),
    ).toEqual(['deregister check:maintenance as bob', 'deregister reaped as agent', 'deregister web as ada']);
  });

  it.each([permissionDenied(), refused('ACL not found'), refused("Unknown service ID 'web'")])(
    "remove with the agent's token if the caller's gets $message",
    async (error) => {
      setService('web');
      await settle();
      backend.writes.length = 0;
      backend.refuse = ({ token }) => (token === 'ada' ? error : undefined);
      state.removeService('web', false, 'ada');
      await sync.pushed(['web'], []);
      expect(backend.writes.map(({ token }) => token)).toEqual(['ada', 'agent']);
      expect([backend.services.size, refusalReports]).toEqual([0, []]);
    },
  );

  it('stay pending while the servers are down, with one probe in flight, and are all sent on retry', async () => {
    backend.failure = noClusterLeader();
    setService('a');
    setService('b');
    await sync.pushed(['a', 'b'], []);
    backend.writes.length = 0;
    setService('c');
    await sync.pushed(['c'], []);
    expect(backend.writes).toHaveLength(1);
    expect(lines.filter((line) => /^\[(WARN|ERROR)\]/.test(line))).toEqual([
      '[WARN]  agent.anti_entropy: failed to sync changes: service=a error="No cluster leader"',
    ]);
    backend.failure = undefined;
    await env.clock.advanceAsync(1000);
    expect([...backend.services.keys()].sort()).toEqual(['a', 'b', 'c']);
  });

  it('interrupted by a server failure are repeated at once, and verified by an early full sync', async () => {
    const failures = [connectionLost('EOF')];
    backend.refuse = () => failures.pop();
    setService('a');
    await sync.pushed(['a'], []);
    expect([...backend.services.keys()]).toEqual(['a']);
    expect(lines.join()).not.toContain('failed to sync');
    backend.services.clear();
    await env.clock.advanceAsync(30_000);
    expect([...backend.services.keys()]).toEqual(['a']);
  });

  it('are repeated only once', async () => {
    backend.failure = connectionLost('EOF');
    backend.writes.length = 0;
    setService('a');
    await sync.pushed(['a'], []);
    expect(backend.log()).toEqual(['register a', 'register a']);
    expect(lines.at(-1)).toContain('failed to sync changes');
  });

  it('denied by ACLs are logged once and not retried', async () => {
    backend.refuse = ({ name }) => (name === 'Catalog.Register' ? permissionDenied() : undefined);
    setCheck('mem');
    await sync.pushed([], ['mem']);
    expect(lines.at(-1)).toBe('[WARN]  agent: Check registration blocked by ACLs: check=mem');
    backend.writes.length = 0;
    setCheck('other');
    await settle();
    expect(backend.log()).toEqual(['register check:other']);
  });

  it('that are rejected do not block others', async () => {
    backend.refuse = ({ args }) =>
      (args as { Service?: { ID: string } | null }).Service?.ID === 'bad' ? refused('no') : undefined;
    setService('bad');
    setService('good');
    await sync.pushed(['bad', 'good'], []);
    expect([...backend.services.keys()]).toEqual(['good']);
    expect(lines).toContain('[ERROR] agent.anti_entropy: failed to sync changes: service=bad error=no');
  });

  it('to a check re-register a service missing from the catalog', async () => {
    setService('web');
    setCheck('c', 'web');
    await settle();
    backend.services.clear();
    backend.checks.clear();
    state.report('c', { status: 'passing', output: '' }, 0);
    await settle();
    expect([...backend.services.keys()]).toEqual(['web']);
    expect(backend.checks.get('c')?.Status).toBe('passing');
  });
});

it('adopts tags from the catalog with EnableTagOverride', async () => {
  setService('web', { Tags: ['mine'], EnableTagOverride: true });
  sync.start();
  await settle();
  const held = backend.services.get('web') as Service;
  backend.services.set('web', { ...held, Tags: ['theirs'] });
  let woken = 0;
  state.onServiceChange('web', () => woken++);
  await env.clock.advanceAsync(120_000);
  expect(state.services().get('web')?.Tags).toEqual(['theirs']);
  expect(backend.services.get('web')?.Tags).toEqual(['theirs']);
  expect(woken).toBe(1);
});

/** Makes random changes to a few services and checks, so that they conflict while requests are slow. */
async function changeAtRandom(steps: number): Promise<void> {
  const { clock, random } = env;
  const below = (bound: number) => Math.floor(random.next() * bound);
  backend.delay = () => sleep(clock, below(200));
  for (let step = 0; step < steps; step++) {
    const id = `s${below(2)}`;
    const checkId = `${id}-c${below(2)}`;
    const choice = below(5);
    if (choice === 0) setService(id, { Port: below(3) });
    else if (choice === 1) state.removeService(id);
    else if (choice === 2 && state.services().has(id)) setCheck(checkId, id);
    else if (choice === 3) state.removeCheck(checkId);
    else state.report(checkId, { status: below(2) === 0 ? 'passing' : 'critical', output: `${step}` }, 0);
    await clock.advanceAsync(below(60));
  }
}

function expectCatalogToEqualAgent(): void {
  const services = (all: Iterable<Service>) => [...all].map((item) => `${item.ID}:${item.Port}`).sort();
  const checks = (all: Iterable<{ CheckID: string; Status: string }>) =>
    [...all].map((item) => `${item.CheckID}:${item.Status}`).sort();
  expect(services(backend.services.values())).toEqual(services(state.services().values()));
  expect(checks(backend.checks.values())).toEqual(checks(state.checks().values()));
}

describe.each(Array.from({ length: 30 }, (_, seed) => seed))('after random changes (seed %i)', (seed) => {
  beforeEach(() => {
    sync.stop();
    env = simulatedEnv(seed);
    state = new LocalState();
  });

  it('the catalog converges without a full sync', async () => {
    sync = createSync(1, 300_000, 1e9);
    sync.start();
    await changeAtRandom(300);
    await env.clock.advanceAsync(2_000);
    expectCatalogToEqualAgent();
  });

  it('the catalog converges despite failed requests and then needs no further writes', async () => {
    sync = createSync(1, 10_000);
    setService('restored');
    sync.start();
    backend.refuse = () => {
      const dice = env.random.next();
      return dice < 0.1 ? noClusterLeader() : dice < 0.2 ? refused('no') : undefined;
    };
    await changeAtRandom(300);
    backend.refuse = () => undefined;
    await env.clock.advanceAsync(300_000);
    expectCatalogToEqualAgent();
    expect(backend.maxInFlight).toBeLessThanOrEqual(64);
    const { length } = backend.writes;
    await env.clock.advanceAsync(600_000);
    expect(backend.writes).toHaveLength(length);
  });
});

it.each([
  ['a denied write', { refuse: () => permissionDenied() }, [true, false]],
  ['a rejected write', { refuse: () => refused('no') }, [true, false]],
  ['a denied comparison', { failure: permissionDenied() }, [true, false]],
  ['an election', { failure: noClusterLeader() }, []],
])('reports refusal and recovery at most once for %s', async (_, fault, expected) => {
  Object.assign(backend, fault);
  setService('web');
  sync.start();
  await env.clock.advanceAsync(600_000);
  expect(refusalReports).toEqual(expected.slice(0, 1));
  Object.assign(backend, { refuse: () => undefined, failure: undefined });
  await env.clock.advanceAsync(180_000);
  expect(refusalReports).toEqual(expected);
});

describe('the reason for a failure', () => {
  /** Reports one output every 10 s. @returns the number of writes after the first */
  async function writesFor(outputs: string[], status = 'critical') {
    setCheck('c');
    state.report('c', { status, output: outputs[0] }, 0);
    sync.start();
    await settle();
    const before = backend.log().length;
    for (const output of outputs.slice(1)) {
      await env.clock.advanceAsync(5000);
      state.report('c', { status, output }, 0);
      await env.clock.advanceAsync(5000);
    }
    return backend.log().length - before;
  }
  const runs = (output) => Array.from({ length: 14 }, (_, n) => output(n));

  it('is synced within seconds when it changes, also back', async () => {
    expect(await writesFor(['timeout', 'certificate expired', 'timeout', 'disk full'])).toBe(3);
    expect(backend.checks.get('c').Output).toBe('disk full');
  });

  it('causes no write while only numbers vary', async () => {
    expect(await writesFor(runs((n) => `queue at ${n * 9}% after ${n}ms`))).toBe(0);
  });

  it('causes no write for a passing check', async () => {
    expect(await writesFor(['fine', 'splendid'], 'passing')).toBe(0);
  });

  it('stops causing writes if its words differ in every run', async () => {
    expect(await writesFor(runs((n) => `no ${'x'.repeat(n)}`))).toBe(4);
  });
});

it('a renamed agent registers its services within seconds after the leader has renamed its node', async () => {
  backend.refuse = ({ args }) => permissionDenied(args.Service ? undefined : 'another node has this ID');
  setService('web');
  sync.start();
  for (let second = 0; second < 20; second++) await env.clock.advanceAsync(1000);
  expect(refusalReports).toEqual([true]);
  backend.refuse = () => undefined;
  await env.clock.advanceAsync(5000);
  expect([...backend.services.keys()]).toEqual(['web']);
});

it("repairs a floating service's entry only under the generation of its placement", async () => {
  const service = { ...BLANK_SERVICE, ...NO_INDEXES, ID: 'web', Service: 'web', Tags: [] };
  const floating = { id: 'web', generation: 7, since: 7 };
  state.setService({ service, token: '', source: 'api', isSidecar: false, floating });
  sync.start();
  await settle();
  const registrations = backend.writes.map(({ args }) => args).filter((args) => args.Service?.ID === 'web');
  expect(registrations).toMatchObject([{ Floating: { ServiceID: 'web', Generation: 7 } }]);
});
