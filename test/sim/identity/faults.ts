/** Operator mistakes that involve two clusters. The seed chooses the machines, the timing and the variant. */

import { shuffle } from '../../../shared/env.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import type { Gateway } from '../world/gateways.ts';
import { operate } from './operator.ts';
import type { Sequence } from './sequences.ts';
import { type Deployment, MANAGEMENT, type Machine, Site } from './site.ts';
import { check, clusterOf, hasLogSetAside, leaderOf, membersOf, pick, restore, save } from './steps.ts';

const SCENARIOS = {
  'wrong-join': wrongJoin,
  'dropped-server': returningDroppedServers,
  'servers-wiped': allServersWiped,
};

export type Fault = keyof typeof SCENARIOS;

/** @throws Error with the violated rule */
export function simulate(fault: Fault | Sequence, seed: number, log?: (line: string) => void): Promise<void> {
  if (typeof fault === 'object') return operate(fault, seed, log);
  return new Site(seed, log).run((site) => SCENARIOS[fault](site, seed));
}

const IDS = ['web1', 'web2', 'web3', 'web4', 'web5', 'web6'];

/** Staging holds a snapshot of production, and with even seeds also has its node names. */
async function wrongJoin(site: Site, seed: number): Promise<void> {
  const production = await site.deploy('');
  const staging = await site.deploy(seed % 2 === 0 ? '' : 'staging-');
  await restore(staging, await save(production));
  await site.json(staging.clients[0], 'kv/owner', 'staging');
  const gateway = await site.gateway([...production.servers, ...staging.servers]);
  await site.json(gateway, 'kv/owner', 'production');
  const expectRefusal = async (from: Machine, to: Machine, rule: string) => {
    const { text } = await site.call(from, `agent/join/${to.host.ip}`, '');
    check(new Set(text.match(/cluster [0-9a-f]{16}/g)).size === 2, `${rule}: ${text}`);
  };
  // The second client meets staging only during the outage.
  for (const own of [...production.servers, production.clients[0]]) {
    const other = pick(site, membersOf(staging));
    await expectRefusal(own, other, 'a wrong join is refused');
    await expectRefusal(other, own, 'a wrong join is refused');
  }
  for (const client of production.clients) await site.json(client, 'catalog/nodes');

  site.kill(...production.servers);
  await site.sleep(15_000);
  for (const client of production.clients)
    await expectRefusal(client, pick(site, staging.servers), 'a client keeps to its cluster');
  site.kill(...production.clients);
  check(
    (await site.call(gateway, 'kv/owner', 'production')).status !== 200,
    'a gateway keeps to its cluster',
  );
  await site.start(...membersOf(production));
  for (const via of [gateway, ...membersOf(production)]) await untilValue(site, via, 'owner', 'production');
  for (const via of membersOf(staging)) await untilValue(site, via, 'owner', 'staging');

  // A new server has no identity yet, so both leaders add it.
  const seeds = [...production.servers, ...staging.servers];
  const added = { ...production.servers[0], host: site.newHost('added'), data: site.emptyDisk(), seeds };
  await site.start(added);
  await site.sleep(10_000);
  const hasReplica = (deployment: Deployment) =>
    [...leaderOf(deployment).raft.status().progress].some(
      ([id, { matchIndex }]) => id === added.data.nodeId && matchIndex > 0,
    );
  check(hasReplica(production) !== hasReplica(staging), 'a server follows one cluster');

  site.kill(...production.servers, added);
  const successor: Machine = {
    ...added,
    host: site.newHost('successor'),
    data: site.emptyDisk(),
    seeds: [],
    hasBootstrapFlag: true,
  };
  await site.start(successor);
  await site.until('the successor leads', () => site.json(successor, 'kv/owner', 'successor'));
  await site.sleep(2000);
  for (const client of production.clients) {
    await site.json(client, `agent/join/${successor.host.ip}`, '');
    await untilValue(site, client, 'owner', 'successor');
  }
}

/** The two dropped servers start while the survivor is down. With odd seeds, gossip does not reach them at first. */
async function returningDroppedServers(site: Site, seed: number): Promise<void> {
  const { servers, clients } = await site.deploy('');
  const gateway = await site.gateway(servers);
  const survivor = pick(site, servers);
  const dropped = servers.filter((server) => server !== survivor);
  await site.json(gateway, 'kv/state', 'old');
  const registrations = async () =>
    (await site.json<{ Node: string; CreateIndex: number }[]>(survivor, 'catalog/nodes'))
      .flatMap(({ Node, CreateIndex }) => (Node.startsWith('client') ? CreateIndex : []))
      .join();
  const registered = await registrations();
  await site.sleep(500);
  site.kill(...servers);
  // Lost machines do not even refuse connections.
  site.isolate(...dropped);
  await site.sleep(pick(site, [100, 20_000]));
  site.recover(survivor);
  await site.start(survivor);
  await site.until('the survivor leads', () => site.json(gateway, 'kv/state', 'recovered'));
  for (const client of clients) await untilValue(site, client, 'state', 'recovered');
  await site.sleep(6000);
  check((await registrations()) === registered, 'the clients stay in the catalog');
  site.isolate();
  // Gossip reports it alive, but Raft never reaches it.
  const unreachable = { ...survivor, host: site.newHost('unreachable'), data: site.emptyDisk() };
  site.links.cut(survivor.host.ip, unreachable.host.ip);
  await site.start(unreachable);
  await site.sleep(3000);
  site.kill(unreachable);
  const voters = survivor.agent?.server?.raft.status().peers.filter(({ isVoter }) => isVoter);
  check(voters?.length === 1, 'a dead server gets no vote');

  site.kill(survivor);
  if (seed % 2 === 1) site.splitGossip(...dropped);
  await site.start(...dropped);
  const stops = [...clients, gateway].map((via) =>
    monitor(
      site,
      via,
      'kv/state?raw',
      (text) => text === '"recovered"',
      `${via.host.name} reads the recovered state`,
    ),
  );
  await site.sleep(3000 + 8000 * site.random.next());
  // Their log grows longer than the survivor's.
  if (seed % 2 === 1) for (let i = 0; i < 30; i++) await site.call(pick(site, dropped), 'kv/state', 'undone');
  await site.start(survivor);
  stops.push(
    monitor(
      site,
      survivor,
      'kv/state?raw&stale',
      (text) => text !== '"undone"',
      'the survivor keeps its log',
    ),
  );
  await site.sleep(5000);
  for (const stop of stops) await stop();
  site.splitGossip();
  check(!dropped.some(hasLogSetAside), 'a dropped server keeps its log');
  for (const server of dropped) await site.move(server, clusterOf(survivor));
  for (const via of [survivor, ...dropped, gateway]) await untilValue(site, via, 'state', 'recovered');
  await site.until(
    'the dropped servers vote again',
    async () => (await site.json<unknown[]>(survivor, 'status/peers')).length === 3,
  );
  check(dropped.every(hasLogSetAside), 'a moved server keeps its former log');
}

/** By seed: the services return unaided, by the command, by a restore, or with the servers' old disks. */
async function allServersWiped(site: Site, seed: number): Promise<void> {
  const remedy = (['disks', 'none', 'reclaim', 'restore'] as const)[seed % 4];
  const deployment = await site.deploy('', remedy !== 'none');
  const { servers, clients } = deployment;
  // A gateway looks for an orphan only at agents that may see the caller's token.
  const gateway = await site.gateway(remedy === 'reclaim' ? [...servers, ...clients] : servers);
  const SecretID = '00000000-0000-4000-8000-000000000200';
  if (remedy !== 'none')
    await site.json(gateway, 'acl/token', { SecretID, ServiceIdentities: [{ ServiceName: 'web' }] });
  const register = (ID: string, Port: number, token: string) =>
    site.json(
      gateway,
      'agent/service/register',
      { ID, Name: 'web', Address: '192.0.2.1', Port, Check: { TTL: '1h', Status: 'passing' } },
      token,
    );
  for (const id of IDS.slice(0, 3)) await register(id, 80, SecretID);
  const archive = await save(deployment);
  for (const id of IDS.slice(3)) await register(id, 80, SecretID);
  await site.sleep(1000);
  const hasAll = (text: string) => IDS.slice(0, 5).every((id) => text.includes(id));
  const stops = ['health/service/web?stale', 'prometheus/sd?meta-labels'].map((path) =>
    monitor(site, gateway, path, hasAll, 'discovery keeps its targets'),
  );
  let hasNewIndex = false;
  const watch = async (): Promise<void> => {
    while ((await site.call(gateway, `catalog/nodes?index=${2 ** 31}&wait=10m`)).status !== 200)
      await site.sleep(1000);
    hasNewIndex = true;
  };
  if (remedy === 'none') void watch();
  await site.sleep(3000);

  site.kill(...servers);
  const disks = new Map(servers.map((server) => [server, server.data]));
  const moves = remedy !== 'disks' && site.random.next() < 0.3;
  await site.sleep(pick(site, [100, 3000, 20_000]));
  for (const server of shuffle(site.random, [...servers])) {
    server.data = site.emptyDisk();
    if (moves) server.host = site.newHost(server.host.name);
    await site.start(server);
    await site.sleep(1000 * site.random.next());
  }
  if (site.random.next() < 0.3) site.links.cut(clients[0].host.ip, pick(site, servers).host.ip);
  const catalog = async () =>
    (await site.json<HealthEntry[]>(gateway, 'health/service/web?passing'))
      .map(({ Service }) => `${Service.ID}:${Service.Port}`)
      .sort()
      .join();
  let expected = IDS.map((id) => `${id}:80`);
  if (remedy !== 'none') {
    await site.until(
      'the clients follow the successor',
      async () => (await site.json<unknown[]>(gateway, 'catalog/nodes')).length === 5,
    );
    await site.sleep(8000);
    check((await catalog()) === '', 'an agent gains no permission');
    check(hasAll((await site.call(gateway, 'health/service/web?stale')).text), 'stored responses are served');
  }
  if (remedy === 'reclaim') {
    await site.json(gateway, 'agent/service/deregister/web6', '');
    await register('web5', 81, MANAGEMENT);
    expected = [...expected.slice(0, 4), 'web5:81'];
    for (const client of clients) await site.json(client, 'agent/reclaim', '');
  }
  if (remedy === 'restore') {
    await restore(deployment, archive);
    // The agents lack the token with which the services that are newer than the backup were registered.
    for (const client of clients)
      await site.until('the orphans are reclaimed', () =>
        site.json(client, 'agent/reclaim', '').then(() => true),
      );
  }
  if (remedy === 'disks') {
    site.kill(...servers);
    for (const [server, data] of disks) server.data = data;
    await site.start(...servers);
  }
  await site.until('the services return', async () => (await catalog()) === expected.join());
  await site.until('checks are reported again', async () => {
    await site.json(gateway, 'agent/check/fail/service:web1', '');
    return (
      (await site.json<unknown[]>(gateway, 'health/service/web?passing&stale')).length === expected.length - 1
    );
  });
  for (const stop of stops) await stop();
  if (remedy === 'none')
    await site.until("a watcher with the lost cluster's index catches up", async () => hasNewIndex);
}

/** Checks every response that is no error. @returns a function that stops it, and throws the first violation */
function monitor(
  site: Site,
  via: Machine | Gateway,
  path: string,
  isRight: (text: string) => boolean,
  rule: string,
): () => Promise<void> {
  let isStopped = false;
  const read = async (): Promise<string | undefined> => {
    for (; !isStopped; await site.sleep(300)) {
      const { status, text } = await site.call(via, path);
      if ((status === 200 || status === 404) && !isRight(text))
        return `${path} returned ${status} ${text.slice(0, 80)}`;
    }
    return undefined;
  };
  const reading = read();
  return async () => {
    isStopped = true;
    const wrong = await reading;
    check(wrong === undefined, `${rule}: ${wrong}`);
  };
}

function untilValue(site: Site, via: Machine | Gateway, key: string, value: string): Promise<void> {
  return site.until(
    `${via.host.name} reads ${value}`,
    async () => (await site.json(via, `kv/${key}?raw&stale`)) === value,
  );
}
