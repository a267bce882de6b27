/**
 * The rules of crash detection that the oracle's themes do not reach.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { critical, passing } from '../../../node/agent/checks/types.ts';
import { SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';

const REFUSED = { ...critical('closed'), isRefused: true };
/** Only a stored or restored floating service can refer to its agent's machine. */
const RESTORE = 'agent/service/register?restored';
const APP = { ID: 'app', Name: 'a-app', Address: '192.0.2.1', Port: 80, Check: { TTL: '10s' } };

/** Runs a scenario in which every port accepts until `ports.isOpen` is false. */
function run(scenario, options = {}) {
  const ports = { isOpen: true, dialled: [] };
  const probe =
    (_, { TCP }) =>
    async () => {
      ports.dialled.push(TCP);
      return ports.isOpen ? passing('ok') : REFUSED;
    };
  return SecuredCluster.run((cluster) => scenario(cluster, ports), undefined, { ...options, probe });
}

const checkOf = async (cluster) => (await cluster.ok('GET', 'health/checks/a-app', { via: 'server1' }))[0];

async function start(cluster, body, { via = 'gateway', query = '?watch-port', headers = [] } = {}) {
  await cluster.ok('PUT', 'agent/service/register', { via, body, headers });
  await cluster.ok('PUT', `agent/check/pass/service:${body.ID}${query}`, { via, headers });
  await cluster.sleep(200);
}

async function recheck(cluster, call = {}) {
  await cluster.ok('PUT', 'agent/service/recheck/app', call);
  await cluster.sleep(300);
  return checkOf(cluster);
}

test('an agent connects once, and only to the instances that allow it', () =>
  run(async (cluster, { dialled }) => {
    const at = (Port, more = {}) => ({ ...APP, ID: `app${Port}`, Port, ...more });
    const meta = (value) => ({ Meta: { 'proconsul-crash-detection': value } });
    for (let beat = 0; beat < 3; beat++) {
      await start(cluster, at(1), { query: '' });
      await start(cluster, at(2));
      await start(cluster, at(3), { query: '', headers: ['X-Forwarded-For', APP.Address] });
      await start(cluster, at(4, meta('true')), { query: '' });
      await start(cluster, at(5, meta('false')));
      await cluster.ok('PUT', RESTORE, { body: at(6, { Address: '' }) });
      await start(cluster, at(6, { Address: '' }));
    }
    expect(dialled).toEqual(['192.0.2.1:2', '192.0.2.1:3', '192.0.2.1:4']);
    expect(await cluster.call('PUT', 'agent/service/register', { body: at(7, meta('yes')) })).toMatchObject({
      status: 400,
      text: expect.stringContaining('proconsul-crash-detection must be "true" or "false"'),
    });
  }));

test.each([
  ['on another machine stays', '192.0.2.1', 'passing'],
  ["on the agent's machine leaves", '', 'critical'],
])('without a witness, an instance %s', (_, Address, Status) =>
  run(async (cluster, ports) => {
    await start(cluster, { ...APP, Address }, { via: 'client1' });
    ports.isOpen = false;
    expect(await recheck(cluster, { via: 'client1' })).toMatchObject({ Status });
  }),
);

test('a recheck needs service:write, also when it is relayed over a cut link', () =>
  run(async (cluster, ports) => {
    const { a, b } = await createTeams(cluster);
    await start(cluster, APP);
    const statusOf = async (id, token) =>
      (await cluster.call('PUT', `agent/service/recheck/${id}`, { token })).status;
    expect([await statusOf('app', b.SecretID), await statusOf('other', a.SecretID)]).toEqual([403, 404]);
    const { Node } = await checkOf(cluster);
    cluster.links.cut(cluster.ipOf('gateway'), cluster.ipOf(Node));
    ports.isOpen = false;
    expect(await statusOf('app', b.SecretID)).toBe(403);
    expect(await recheck(cluster, { token: a.SecretID })).toMatchObject({
      Status: 'critical',
      Output: expect.stringMatching(`stopped listening on 192.0.2.1:80.*\nObserved by ${Node} and `),
    });
  }));

test('a crash during an election is confirmed by the new leader', () =>
  run(async (cluster, ports) => {
    await start(cluster, { ...APP, Check: { TTL: '1h' } });
    const { Node } = await checkOf(cluster);
    const leader = ['server1', 'server2', 'server3'].find((node) => cluster.agent(node).server.isLeader());
    cluster.kill(leader);
    ports.isOpen = false;
    await cluster.ok('PUT', 'agent/service/recheck/app', { via: Node });
    await cluster.eventually(async () =>
      expect(await cluster.ok('GET', 'health/checks/a-app')).toMatchObject([{ Status: 'critical' }]),
    );
  }));

test('heartbeats restore an instance whose port stays closed, once they cannot be older than the crash', () =>
  run(async (cluster, ports) => {
    await start(cluster, APP);
    ports.isOpen = false;
    await recheck(cluster);
    await cluster.sleep(20_000);
    await start(cluster, APP);
    expect(await checkOf(cluster)).toMatchObject({
      Status: 'critical',
      Output: expect.stringContaining('refused'),
    });
    await cluster.sleep(10_000);
    await start(cluster, APP);
    await start(cluster, APP);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
    await cluster.sleep(2000);
    await start(cluster, APP);
    expect(await recheck(cluster)).toMatchObject({ Status: 'passing' });
  }));

const WEB = {
  ...APP,
  Address: '127.0.0.1',
  Meta: { 'proconsul-crash-detection': 'true' },
  Check: { TCP: '127.0.0.1:80', Interval: '1h', Status: 'passing' },
};
const ELSEWHERE = { ...WEB, Port: 81, Check: { ...WEB.Check, TCP: '127.0.0.1:81' } };
const register = (body) => (cluster, _, via) => cluster.ok('PUT', 'agent/service/register', { via, body });

test.each([
  ['a move', 'gateway', (cluster, node) => cluster.agent(node).local.setHostFloatingServices(false)],
  ["its agent's restart", 'gateway', restart],
  ['a new port', 'gateway', register(ELSEWHERE)],
  ['a new agent-local port', 'client1', register(ELSEWHERE)],
  ['a repeated agent-local registration', 'client1', register(WEB)],
])('a restarted instance is back within a second after %s', (_, via, change) =>
  run(async (cluster, ports) => {
    await cluster.ok('PUT', RESTORE, { via, body: WEB });
    ports.isOpen = false;
    await cluster.ok('PUT', 'agent/service/recheck/app?hold=closed', { via });
    await cluster.sleep(1000);
    await change(cluster, (await checkOf(cluster)).Node, via);
    await cluster.sleep(15_000);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
    ports.isOpen = true;
    await cluster.sleep(1000);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'passing' });
  }),
);

test.each([
  [5000, 'passing'],
  [10_000, 'critical'],
])('a heartbeat %i ms before the port opens counts only within its TTL', (delayMs, Status) =>
  run(async (cluster, ports) => {
    await start(cluster, APP);
    ports.isOpen = false;
    await recheck(cluster);
    await start(cluster, APP);
    await cluster.sleep(delayMs);
    ports.isOpen = true;
    await cluster.sleep(1000);
    expect(await checkOf(cluster)).toMatchObject({ Status });
    await cluster.sleep(4500);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
  }),
);

test('a new port has to accept before it counts', () =>
  run(async (cluster, ports) => {
    await start(cluster, APP);
    ports.isOpen = false;
    await start(cluster, { ...APP, Port: 81 });
    expect(await recheck(cluster)).toMatchObject({ Status: 'passing' });
  }));

test('the wait for a gateway outlasts an election, and ends after five minutes', () =>
  run(async (cluster) => {
    await start(cluster, APP);
    cluster.gateway('gateway').end();
    await cluster.sleep(100_000);
    await cluster.changeLeader();
    await cluster.sleep(205_000);
    expect(await checkOf(cluster)).toMatchObject({
      Status: 'passing',
      Output: expect.stringContaining('not current'),
    });
    await cluster.sleep(10_000);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical', Output: 'TTL expired' });
  }));

test.each([
  ['moves', true, 20_000, (cluster, node) => cluster.agent(node).local.setHostFloatingServices(false)],
  ['restarts its agent', false, 0, restart],
  [
    'restarts its agent late',
    true,
    20_000,
    (cluster, node) => cluster.sleep(15_000).then(() => restart(cluster, node)),
  ],
])(
  'an instance that %s during an outage keeps waiting after an election',
  (_, hasSecondGateway, delayMs, change) =>
    run(
      async (cluster) => {
        await start(cluster, APP);
        cluster.gateway('gateway').end();
        await change(cluster, (await checkOf(cluster)).Node);
        await cluster.sleep(delayMs);
        await cluster.changeLeader();
        await cluster.sleep(30_000);
        expect(await checkOf(cluster)).toMatchObject({
          Status: 'passing',
          Output: expect.stringContaining('not current'),
        });
      },
      { hasSecondGateway },
    ),
);

test.each([
  ['ends a minute and a TTL after it was replaced in its group', 'web', true, false, 'critical'],
  ['ends likewise under a leader that never heard it', 'web', true, true, 'critical'],
  ['continues while its whole group is down', 'web', false, false, 'passing'],
  ['continues beside an unrelated gateway', '', true, false, 'passing'],
])('the wait for a gateway %s', (_, GATEWAY_GROUP, hasSecondGateway, hasElection, Status) =>
  run(
    async (cluster) => {
      await start(cluster, APP);
      cluster.gateway('gateway').end();
      if (hasSecondGateway) {
        cluster.gateway('gateway2').end();
        cluster.restartGateway('gateway2');
      }
      if (hasElection) await cluster.changeLeader();
      await cluster.sleep(60_000);
      expect(await checkOf(cluster)).toMatchObject({ Status: 'passing' });
      await cluster.sleep(20_000);
      expect(await checkOf(cluster)).toMatchObject({ Status });
    },
    { hasSecondGateway, gatewaySettings: { GATEWAY_GROUP } },
  ),
);

function restart(cluster, node) {
  cluster.kill(node);
  return cluster.restart(node);
}

test.each([1000, 3000, 10_000])('a TTL of %i ms expires in time while its gateway is up', (ttlMs) =>
  run(async (cluster) => {
    await start(cluster, { ...APP, Check: { TTL: `${ttlMs}ms` } });
    await cluster.sleep(ttlMs + 1200);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical', Output: 'TTL expired' });
  }),
);

test('a heartbeat that went to the agent directly does not depend on the gateway', () =>
  run(async (cluster) => {
    await start(cluster, APP);
    await cluster.ok('PUT', 'agent/check/pass/service:app', { via: (await checkOf(cluster)).Node });
    cluster.gateway('gateway').end();
    await cluster.sleep(10_500);
    expect(await checkOf(cluster)).toMatchObject({ Status: 'critical' });
  }));

test('hints for many instances cause a bounded number of connections, and every crash is confirmed', () => {
  let [open, most, isOpen] = [0, 0, true];
  let running: SecuredCluster;
  const probe = (node) => async () => {
    const own = node === 'client1' ? 1 : 0;
    open += own;
    most = Math.max(most, open);
    await running.sleep(100);
    open -= own;
    return isOpen ? passing('ok') : REFUSED;
  };
  const ids = Array.from({ length: 300 }, (_, n) => `app${n}`);
  const call = { via: 'client1', headers: ['X-Proconsul-Floating', '1'] };
  const scenario = async (cluster) => {
    running = cluster;
    await Promise.all(ids.map((ID) => start(cluster, { ...APP, ID }, call)));
    await cluster.sleep(500);
    isOpen = false;
    await Promise.all(ids.map((id) => cluster.ok('PUT', `agent/service/recheck/${id}?hold=closed`, call)));
    await cluster.sleep(1000);
    expect(await cluster.ok('GET', 'health/state/critical')).toHaveLength(ids.length);
    expect(most).toBe(128);
  };
  return SecuredCluster.run(scenario, undefined, { probe });
});
