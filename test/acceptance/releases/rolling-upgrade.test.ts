/**
 * Upgrades a real build of the last release as docs/operate/upgrading.md describes.
 *
 * @module-tag default-tier
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { createClient } from 'proconsul/client';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { levelOfSnapshot } from '../../../node/state/snapshots/snapshot.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { levelOfRelease, SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { pace } from '../../timing.ts';
import { stateOf } from './server-state.ts';

const VERSION = LAST_RELEASE;
const PREVIOUS = releaseBuild(VERSION);
const level = levelOfRelease(VERSION);
const raisesLevel = level < SUPPORTED_LEVEL;
/** Keeps a stopped server in the Raft configuration, and a busy machine from causing elections. */
const SERVER = {
  autopilot: { cleanup_dead_servers: false },
  performance: { raft_multiplier: 5, rpc_hold_timeout: '30s' },
};

test(`a secured ${VERSION} cluster is upgraded under writes, with a leader of each release`, async () => {
  await using cluster = new LocalCluster();
  await cluster.init(PREVIOUS, 3);
  const servers = [];
  for (const n of [1, 2, 3]) servers.push(await cluster.agent(`server${n}`, SERVER));
  const [first, , last] = servers;
  const [client, newClient] = [
    await cluster.agent('client'),
    await cluster.agent('client2', { consumer_report_interval: '1s' }, 'client'),
  ];
  const [gateway, newGateway] = [
    await cluster.gateway('gateway'),
    await cluster.gateway('gateway2', { GATEWAY_CONSUMER_REPORT_INTERVAL: '1s' }),
  ];
  for (const machine of [...servers, client, gateway]) await machine.run(PREVIOUS);
  for (const machine of [newClient, newGateway]) await machine.run(CURRENT);
  await eventually(async () => (await cluster.call(gateway, 'catalog/nodes')).length === 5);
  const fronts = [client, gateway, newClient, newGateway];
  const services = [];
  const exercise = async (stage) => {
    for (const front of fronts) {
      const name = `${stage}-${front.name}`;
      await exerciseApi(cluster, front, name);
      // Gateways are upgraded last.
      if (front === newGateway && !['servers', 'after'].includes(stage)) await expectNotReady(cluster, front);
      else services.push(await exerciseInstances(cluster, front, name));
    }
  };
  const writer = keepWriting(cluster, fronts);
  await exercise('before');
  const reporters = [newClient, newGateway];
  for (const front of reporters) await cluster.call(front, 'health/service/used');
  await eventuallyHolds(async () =>
    expect(await cluster.call(newGateway, 'consumers/used')).toMatchObject({
      Consumers: [{ Lookups: reporters.length }],
    }),
  );
  for (const front of [client, gateway, newClient]) await expectRegistration(cluster, front);

  await followRunbook(cluster, client, async (n) => {
    if (n === 3) {
      await last.process.stop();
      await eventually(() => cluster.call(first, 'kv/old-server-down', 1));
      if (raisesLevel) await expectArchiveRefused(cluster, first, 'upgrade server3');
    }
    await servers[n - 1].run(CURRENT);
    if (n === 3) return;
    await cluster.transferLeader(n === 1 ? first : last);
    await exercise(`upgraded${n}`);
    await writer.paused(async () => expect(await commonLevel(cluster, servers)).toBe(level));
    if (n === 1) return;
    // A rollback is possible until the last server is upgraded.
    for (const build of [PREVIOUS, CURRENT]) {
      await servers[1].run(build);
      await writer.paused(() => commonLevel(cluster, servers));
    }
  });

  await eventually(async () => levelOfSnapshot(await stateOf(cluster, last)) === SUPPORTED_LEVEL);
  await eventually(async () => (await fetch(`${newGateway.url}/ready`)).ok);
  await exercise('servers');
  for (const front of fronts) await expectRegistration(cluster, front);
  for (const machine of [client, gateway]) await machine.run(CURRENT);
  await eventually(async () => (await cluster.call(gateway, 'health/state/critical')).length === 0);
  await exercise('after');
  const acknowledged = await writer.stop();
  expect(await commonLevel(cluster, servers)).toBe(SUPPORTED_LEVEL);
  const stored = new Set(await cluster.call(gateway, 'kv/ledger/?keys&consistent'));
  expect(acknowledged.length).toBeGreaterThan(20);
  expect(acknowledged.filter((key) => !stored.has(key))).toEqual([]);
  await eventuallyHolds(async () =>
    expect(Object.keys(await cluster.call(gateway, 'catalog/services')).sort()).toEqual(
      ['consul', ...services].sort(),
    ),
  );
  await eventually(async () =>
    (await cluster.cli(first, ['upgrade', 'check'])).output.includes('All servers run'),
  );

  await cluster.transferLeader(first);
  if (!raisesLevel) {
    await last.run(PREVIOUS);
    await exercise('rolled-back');
    expect(await commonLevel(cluster, servers)).toBe(level);
    return;
  }
  const late = await cluster.agent('late', {}, 'server1');
  await late.run(PREVIOUS);
  await last.process.stop();
  rmSync(join(cluster.folder, 'server3/raft'), { recursive: true });
  await last.run(PREVIOUS);
  for (const { name } of [late, last])
    await eventually(() =>
      servers.some((each) => each.process.output().includes(`Refusing server ${name}:`)),
    );
  expect(await cluster.call(first, 'status/peers')).toHaveLength(3);
  expect(await cluster.call(first, 'kv/after-refusal', 1)).toBe(true);
  // Gossip starts before the HTTP listener.
  expect(await eventually(() => cluster.call(last, 'status/leader'))).toBe('');
});

/** Runs the documented loop in bash. Its `ssh … systemctl restart` calls `restart` with the server's number. */
async function followRunbook(cluster, agent, restart) {
  const [, loop] = documentedCommands('operate/upgrading.md', 'Rolling upgrade');
  const functions = 'proconsul() { "$NODE" "$PROGRAM" "$@"; }; ssh() { echo "ssh $*"; read -r; }';
  const env = {
    ...process.env,
    NODE: process.execPath,
    PROGRAM: CURRENT.agent,
    CONSUL_HTTP_ADDR: agent.url,
    CONSUL_HTTP_TOKEN: cluster.token,
  };
  const shell = spawn('bash', ['-ec', loop.replace('. /etc/proconsul/env', () => functions)], { env });
  onTestFinished(() => void shell.kill());
  const exited = once(shell, 'exit');
  for await (const line of createInterface(shell.stdout)) {
    const [, n] = /^ssh root@10\.0\.0\.(\d) systemctl restart/.exec(line) ?? [];
    if (n === undefined) continue;
    await restart(Number(n));
    shell.stdin.write('\n');
  }
  expect(await exited).toEqual([0, null]);
}

/** Writes every kind of object through one agent or gateway. */
async function exerciseApi(cluster, front, Name) {
  const call = (...args) => cluster.call(front, ...args);
  await eventually(() => call('kv/reachable', 1));
  const policy = await call('acl/policy', { Name, Rules: 'key "a" { policy = "read" }' });
  await call('acl/token', { Policies: [{ ID: policy.ID }] });
  await call('config', { Kind: 'service-defaults', Name, Protocol: 'http' });
  await call('catalog/register', { Node: Name, Address: '127.0.0.9', Locality: { Region: 'r' } });
  await call('txn', [{ KV: { Verb: 'set', Key: Name, Value: 'MQ==' } }]);
  const session = await eventually(() => call('session/create', { Name, TTL: '1h' }));
  expect(await call(`kv/${Name}?acquire=${session.ID}`, 1)).toBe(true);
  await call(`session/destroy/${session.ID}`, {});
}

async function expectNotReady(cluster, gateway) {
  for (const response of [
    await fetch(`${gateway.url}/ready`),
    await cluster.fetch(gateway, 'agent/services'),
  ])
    expect([response.status, await response.text()]).toEqual([
      503,
      expect.stringContaining('Upgrade gateways last'),
    ]);
}

/** @returns the name of a service that stays registered */
async function exerciseInstances(cluster, front, Name) {
  const call = (...args) => cluster.call(front, ...args);
  for (const ID of [Name, `${Name}-gone`])
    await call('agent/service/register', { ID, Name, Address: '127.0.0.9', Check: { TTL: '1h' } });
  await call(`agent/check/pass/service:${Name}`, {});
  await call(`agent/service/deregister/${Name}-gone`, {});
  await eventuallyHolds(async () =>
    expect(await call(`health/checks/${Name}`)).toMatchObject([{ ServiceID: Name, Status: 'passing' }]),
  );
  return Name;
}

/** `client.register` works without errors, and a recheck removes nothing that is alive. */
async function expectRegistration({ token }, { name: Name, url: address }) {
  await using listener = createServer((socket) => socket.destroy());
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const errors = [];
  const client = createClient({ address, token, onError: (error) => errors.push(error) });
  const registration = await client.register({ Name, Address: '127.0.0.1', Port: listener.address().port });
  await client.agent.services.recheck(registration.id);
  expect(await client.health.service(Name, { passing: true })).toHaveLength(1);
  await registration.close();
  expect(errors).toEqual([]);
}

function keepWriting(cluster, fronts) {
  const acknowledged = [];
  let state = 'writing';
  const run = (async () => {
    for (let n = 0; state !== 'stopped'; n++) {
      await eventually(() => state !== 'paused');
      const key = `ledger/${n}`;
      // A front that is restarting acknowledges nothing.
      if ((await cluster.call(fronts[n % fronts.length], `kv/${key}`, n).catch(() => false)) === true)
        acknowledged.push(key);
      await pace(25);
    }
  })();
  const stop = async () => {
    state = 'stopped';
    await run;
    return acknowledged;
  };
  onTestFinished(stop);
  return {
    stop,
    async paused(work) {
      state = 'paused';
      await work();
      state = 'writing';
    },
  };
}

/** Waits until the replicas are identical to the byte. @returns their protocol level */
function commonLevel(cluster, servers) {
  return eventually(async () => {
    const states = await Promise.all(servers.map((server) => stateOf(cluster, server)));
    return states.every((state) => state.equals(states[0])) && levelOfSnapshot(states[0]);
  }, 'identical replicas');
}

/** An archive of the new release would split a mixed cluster: only its new servers could read it. */
async function expectArchiveRefused(cluster, server, text) {
  await using other = new LocalCluster();
  const source = await other.agent('source', { server: true, bootstrap: true });
  await source.run(CURRENT);
  await eventually(() => other.call(source, 'kv/a', 1));
  const body = await (await other.fetch(source, 'snapshot')).arrayBuffer();
  const response = await cluster.fetch(server, 'snapshot', { method: 'PUT', body });
  expect([response.status, await response.text()]).toEqual([500, expect.stringContaining(text)]);
}
