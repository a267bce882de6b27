/**
 * The time from `kill -9` until an instance has left discovery, and the idle cost of held requests, on secured
 * clusters. With `--consul`, the same for Consul with a TCP check every second. Linux only.
 *
 * npm run bench:crashes -- [--consul PROGRAM] [--kills 100] [--instances 2000] [--killed 100] [--rounds 3] [--seconds 15]
 */

import { Resolver } from 'node:dns/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import { operatorHeaders } from '../../launch/programs.ts';
import { createClient } from '../../shared/client/client.ts';
import type { HealthEntry } from '../../shared/model/catalog.ts';
import { AbortPolling, eventually, HANG_MS } from '../../shared/testing/eventually.ts';
import { requestText } from '../../shared/testing/request.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { cpuUs, privateKib } from '../harness/process-usage.ts';
import { createToken, startTargetsCluster } from '../harness/targets-cluster.ts';
import type { AppTask, Instance } from './crash-app.ts';

type Mode = AppTask['mode'];
type Site = Awaited<ReturnType<typeof openSite>>;

const RULES = 'service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }';
/** Processes that start together, and are then killed one at a time. */
const BATCH = 20;
const FLEET_SERVICES = 20;
/** Lets the work of starting and registering end before a measurement. */
const SETTLE_MS = 500;
const DNS_POLL_MS = 5;
const LABELS = { held: 'client.register', unheld: 'no held requests', meta: 'Meta key', polled: 'Consul' };

const flags = parseFlags({
  consul: { type: 'string' },
  kills: { type: 'string', default: '100' },
  instances: { type: 'string', default: '2000' },
  killed: { type: 'string', default: '100' },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '15' },
});
const [kills, fleetSize, killed] = [count('kills'), count('instances'), count('killed')];
const [rounds, idleMs] = [count('rounds'), count('seconds') * 1000];
if (killed >= fleetSize) exitWithUsageError('--killed must be less than --instances');

{
  await using site = await openSite(undefined);
  for (const mode of ['held', 'meta'] as const) await killOneAtATime(site, mode);
}
// Each fleet gets a new cluster, so that their memory is comparable.
for (const mode of ['unheld', 'held'] as const) {
  await using site = await openSite(undefined);
  await runFleet(site, mode);
}
if (flags.consul !== undefined) {
  await using site = await openSite(flags.consul);
  await killOneAtATime(site, 'polled');
  await runFleet(site, 'polled');
}

async function killOneAtATime(site: Site, mode: Mode): Promise<void> {
  const instances = Array.from({ length: kills }, (_, n) => ({ ID: `${mode}-${n}`, Name: mode }));
  const views = {
    'blocking query': site.queryView([mode]),
    ...(mode !== 'polled' && { 'change stream': site.streamView(mode) }),
  };
  const samples = new Map([...Object.keys(views), 'DNS'].map((name): [string, number[]] => [name, []]));
  for (let from = 0; from < kills; from += BATCH) {
    const batch = instances.slice(from, from + BATCH);
    const apps = await Promise.all(
      batch.map(async (each) => ({ each, app: await site.startApp(mode, [each]) })),
    );
    for (const view of Object.values(views)) await view.untilListed(batch);
    await sleep(SETTLE_MS);
    for (const { app, each } of apps) {
      if (!(await site.isInDns(each))) throw new Error(`${each.ID} is not in DNS before its kill`);
      const removals = Object.entries(views).map(
        async ([name, view]) => [name, await view.removal(each)] as const,
      );
      const killedMs = performance.now();
      app.kill('SIGKILL');
      while (await site.isInDns(each)) {
        if (performance.now() - killedMs > HANG_MS) throw new Error(`${each.ID} stays in DNS`);
        await sleep(DNS_POLL_MS);
      }
      samples.get('DNS')?.push(performance.now() - killedMs);
      for (const [name, atMs] of await Promise.all(removals)) samples.get(name)?.push(atMs - killedMs);
    }
    await site.deregister(batch);
  }
  for (const [name, timesMs] of samples) printTimes(`one instance, ${LABELS[mode]}, ${name}`, timesMs);
}

async function runFleet(site: Site, mode: Mode): Promise<void> {
  const instancesOf = (prefix: string, length: number) =>
    Array.from({ length }, (_, n) => ({ ID: `${prefix}-${n}`, Name: `fleet${n % FLEET_SERVICES}` }));
  const survivors = instancesOf('survivor', fleetSize - killed);
  // An argument is limited to 128 KiB.
  for (let from = 0; from < survivors.length; from += 1000)
    await site.startApp(mode, survivors.slice(from, from + 1000));
  let victims = instancesOf('victim0', killed);
  let app = await site.startApp(mode, victims);
  if (mode !== 'polled') await measureIdle(site, mode);
  if (mode === 'unheld') return;

  const view = site.queryView([...new Set([...survivors, ...victims].map(({ Name }) => Name))]);
  await view.untilListed(survivors);
  let falseRemovals = 0;
  for (const survivor of survivors)
    void view.removal(survivor).then(
      () => falseRemovals++,
      () => undefined,
    );
  const timesMs: number[] = [];
  for (let round = 1; round <= rounds; round++) {
    await view.untilListed(victims);
    await sleep(SETTLE_MS);
    const removals = victims.map(view.removal);
    const killedMs = performance.now();
    app.kill('SIGKILL');
    for (const atMs of await Promise.all(removals)) timesMs.push(atMs - killedMs);
    if (round === rounds) break;
    await site.deregister(victims);
    victims = instancesOf(`victim${round}`, killed);
    app = await site.startApp(mode, victims);
  }
  printTimes(`${killed} of ${fleetSize}, ${LABELS[mode]}, blocking query`, timesMs);
  if (falseRemovals > 0) throw new Error(`${falseRemovals} live instances were removed`);
}

async function measureIdle({ address, cluster: { pids } }: Site, mode: Mode): Promise<void> {
  const expected = `\nproconsul_gateway_held_requests ${mode === 'held' ? fleetSize : 0}\n`;
  await eventually(async () =>
    (await requestText(`${address}/metrics`, { headers: operatorHeaders() })).includes(expected),
  );
  await sleep(idleMs / 3);
  const groups = Object.entries({ gateway: pids.slice(-1), agents: pids.slice(0, -1) });
  const startUs = groups.map(([, group]) => cpuUs(group));
  await sleep(idleMs);
  for (const [i, [name, group]] of groups.entries()) {
    const cpu = (cpuUs(group) - (startUs[i] ?? 0)) / idleMs;
    const mib = group.reduce((sum, pid) => sum + privateKib(pid), 0) / 1024;
    console.log(
      `${fleetSize} idle, ${LABELS[mode]}, ${name}: CPU ${cpu.toFixed(1)} ms/s, private memory ${mib.toFixed(1)} MiB`,
    );
  }
}

/** Applications and watchers use the gateway. With Consul they use a client agent and the leader, its fastest route. */
async function openSite(consul: string | undefined) {
  await using cleanup = new AsyncDisposableStack();
  const cluster = await startTargetsCluster({ consul, isSecured: true, maxConnections: 10_000 }, cleanup);
  const token = await createToken(cluster, 'crashes', RULES);
  const [agent, leader] = [cluster.clients[0], await cluster.leader()];
  if (agent === undefined) throw new Error('the cluster has no client agent');
  const address = consul === undefined ? (cluster.urls[0]?.origin ?? '') : agent.url;
  const registry = createClient({ address, token });
  const reader = createClient({ address: consul === undefined ? address : leader.url, token });
  await requestText(`${agent.url}/v1/agent/token/default`, {
    headers: operatorHeaders(),
    body: { Token: token },
  });
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${agent.ports.dns}`]);
  const stopping = new AbortController();
  const options = { passing: true, signal: stopping.signal };
  const apps: LocalProcess[] = [];
  cleanup.defer(async () => {
    stopping.abort();
    await Promise.all(apps.map((app) => app.stop('SIGKILL')));
  });
  const stack = cleanup.move();

  return {
    address,
    cluster,
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
    async startApp(mode: Mode, instances: readonly Instance[]): Promise<LocalProcess> {
      const task: AppTask = { mode, address, token, instances };
      const app = startProcess({
        name: mode,
        args: [join(import.meta.dirname, 'crash-app.ts'), JSON.stringify(task)],
        env: { NODE_COMPILE_CACHE: join(agent.dataDir, '../compile-cache') },
      });
      apps.push(app);
      await eventually(() => {
        if (!app.isRunning()) throw new AbortPolling(app.output());
        return app.output().includes('ready\n');
      }, 'an application to register');
      return app;
    },
    /** Keeps a later application that gets the same port from reviving these instances. */
    deregister: (instances: readonly Instance[]) =>
      Promise.all(instances.map(({ ID }) => registry.agent.services.deregister(ID))),
    isInDns: ({ ID, Name }: Instance) =>
      resolver.resolve4(`${ID}.${Name}.service.consul`).then(
        () => true,
        (error) => (error.code === 'ENOTFOUND' ? false : Promise.reject(error)),
      ),
    queryView(names: readonly string[]) {
      const view = createView();
      const follow = async (name: string) => {
        let before = new Set<string>();
        // The client's rate limit on blocking queries would delay the observation.
        for await (const { value } of reader.health.watch(name, { ...options, minIntervalMs: 1 })) {
          const now = new Set(value.map(({ Service }) => Service.ID));
          for (const id of before.difference(now)) view.remove(id);
          for (const id of now) view.add(id);
          before = now;
        }
      };
      for (const name of names) void follow(name);
      return view;
    },
    streamView(name: string) {
      const view = createView();
      const follow = async () => {
        for await (const change of reader.changes({ health: [name], passing: true }, options))
          if (change.kind === 'delete') view.remove(change.key.slice(change.key.indexOf('/') + 1));
          else
            for (const { value } of change.kind === 'put' ? [change] : change.entries)
              view.add((value as HealthEntry).Service.ID);
      };
      void follow();
      return view;
    },
  };
}

/** The passing instances that one observer knows. */
function createView() {
  const listed = new Set<string>();
  const waiting = new Map<string, (atMs: number) => void>();
  return {
    add: (id: string) => listed.add(id),
    remove(id: string) {
      listed.delete(id);
      waiting.get(id)?.(performance.now());
    },
    untilListed: (instances: readonly Instance[]) =>
      eventually(() => instances.every(({ ID }) => listed.has(ID)), 'all instances to pass'),
    /** Resolves with the time of the instance's next removal. */
    removal: ({ ID }: Instance) =>
      new Promise<number>((resolve, reject) => {
        if (!listed.has(ID)) throw new Error(`${ID} was removed before its kill`);
        waiting.set(ID, resolve);
        setTimeout(() => reject(new Error(`${ID} was not removed`)), HANG_MS).unref();
      }),
  };
}

function printTimes(title: string, timesMs: readonly number[]): void {
  const sorted = timesMs.toSorted((a, b) => a - b);
  const at = (share: number) => sorted[Math.ceil(share * sorted.length) - 1]?.toFixed(0);
  console.log(`${title}: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms, max ${at(1)} ms, ${sorted.length} removals`);
}

function count(flag: Exclude<keyof typeof flags, 'consul'>): number {
  const value = Number(flags[flag]);
  if (!Number.isInteger(value) || value < 1) exitWithUsageError(`--${flag} must be a positive integer`);
  return value;
}
