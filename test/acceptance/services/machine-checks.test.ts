/** Checks of a container or systemd unit are judged on their own machine, although other machines have one of that name. */

import { mkdirSync, mkdtempDisposableSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';

const CLIENTS = ['client1', 'client2', 'client3'];
const ADDRESSES = { client1: '127.0.0.2', client2: '127.0.0.3', client3: '127.0.0.4' };
const CHECKS = {
  container: { DockerContainerID: 'cache', Args: ['true'], Interval: '1s' },
  unit: { OSService: 'cache', Interval: '1s' },
};

/** Stands for `docker` and `systemctl` on the machine of the agent that runs it. */
const programIn = (folder) => `#!/bin/sh
machine=$(grep -aoE 'client[0-9]|server[0-9]' /proc/$PPID/cmdline | head -n 1)
[ -e "${folder}/$machine.stopped" ] && { echo "not running on $machine"; exit 3; }
echo "running on $machine"
`;

async function start(folder) {
  mkdirSync(join(folder, 'bin'));
  for (const name of ['docker', 'systemctl'])
    writeFileSync(join(folder, 'bin', name), programIn(folder), { mode: 0o755 });
  const cluster = new LocalCluster({
    env: { PATH: `${join(folder, 'bin')}:${process.env.PATH}` },
  });
  await cluster.add({
    servers: 1,
    clients: 3,
    isSecured: true,
    settings: { enable_script_checks: true, check_update_interval: '0s' },
    flagsOf: (name) => ['-bind', '-advertise'].map((flag) => `${flag}=${ADDRESSES[name] ?? '127.0.0.1'}`),
  });
  await cluster.start();
  const gateway = cluster.firstGateway;
  await cluster.waitUntilReady();
  const call = (...args) => cluster.call(gateway, ...args);
  const register = (machine) =>
    Promise.all(
      Object.entries(CHECKS).map(([kind, Check]) =>
        call('agent/service/register', {
          ID: `${kind}-${machine}`,
          Name: machine,
          Address: ADDRESSES[machine],
          Check,
        }),
      ),
    );
  const checksOf = async (machine) =>
    (await call(`health/checks/${machine}`)).map(({ Node, Output, Status }) => ({
      Node,
      Output: Output.trim(),
      Status,
    }));
  const reaches = (machine, expected) =>
    eventuallyHolds(async () => expect(await checksOf(machine)).toMatchObject([expected, expected]));
  const isRunning = (machine) =>
    reaches(machine, { Node: machine, Status: 'passing', Output: `running on ${machine}` });
  return { cluster, call, register, checksOf, reaches, isRunning };
}

describe.skipIf(process.platform !== 'linux')('checks of a container or unit', () => {
  test('stay with their machine through its failures', async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'machines-'));
    const { cluster: started, call, checksOf, isRunning, reaches, register } = await start(folder.path);
    await using cluster = started;
    const [home] = cluster.clients;
    for (const machine of CLIENTS) {
      await register(machine);
      expect(await checksOf(machine)).toMatchObject([{ Node: machine }, { Node: machine }]);
    }
    for (const machine of CLIENTS) await isRunning(machine);

    writeFileSync(join(folder.path, 'client1.stopped'), '');
    await reaches('client1', { Node: 'client1', Status: 'critical', Output: 'not running on client1' });
    rmSync(join(folder.path, 'client1.stopped'));
    await isRunning('client1');

    await cluster.call(home, 'agent/maintenance?enable=true', {});
    await isRunning('client1');
    await cluster.call(home, 'agent/maintenance?enable=false', {});

    const unjudged = {
      Node: expect.not.stringMatching('client1'),
      Status: 'critical',
      Output: expect.stringContaining('Only the agent at 127.0.0.2 can run this check'),
    };
    for (const signal of ['SIGKILL', 'SIGTERM']) {
      await home.process.stop(signal);
      await reaches('client1', unjudged);
      await register('client1');
      if (signal === 'SIGTERM') {
        // A new leader knows only what is stored.
        await cluster.servers[0].run(CURRENT, 'SIGKILL');
        await reaches('client1', unjudged);
      } else {
        const archive = join(folder.path, 'backup.snap');
        for (const verb of ['save', 'restore'])
          expect(await cluster.cli(cluster.servers[0], ['snapshot', verb, archive])).toMatchObject({
            code: 0,
          });
        await reaches('client1', unjudged);
      }
      // The substitutes have had time for a probe once they have noticed another change.
      writeFileSync(join(folder.path, 'client2.stopped'), '');
      await reaches('client2', { Status: 'critical' });
      rmSync(join(folder.path, 'client2.stopped'));
      await isRunning('client2');
      expect(await checksOf('client1')).toEqual([unjudged, unjudged]);
      expect(await call('health/service/client1?passing')).toEqual([]);
      home.start();
      await isRunning('client1');
    }
  });

  test('go to no other agent if the one on their machine refuses them', async () => {
    await using cluster = new LocalCluster({});
    await cluster.add({
      servers: 1,
      clients: 2,
      settings: { floating_hosts: ['client1', 'client2'] },
      flagsOf: (name) => ['-bind', '-advertise'].map((flag) => `${flag}=${ADDRESSES[name] ?? '127.0.0.1'}`),
    });
    await cluster.start();
    await cluster.waitUntilReady();
    const body = JSON.stringify({ Name: 'unlisted', Address: '127.0.0.1', Check: CHECKS.unit });
    const response = await cluster.fetch(cluster.firstGateway, 'agent/service/register', {
      method: 'PUT',
      body,
    });
    expect([response.status, await response.text()]).toEqual([
      400,
      expect.stringContaining('floating_hosts'),
    ]);
  });

  test('move to their machine if they were placed elsewhere, even though they fail there', async () => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'machines-'));
    const { cluster: started, checksOf, isRunning, reaches } = await start(folder.path);
    await using cluster = started;
    for (const machine of ['client1', 'client2']) writeFileSync(join(folder.path, `${machine}.stopped`), '');
    const headers = { 'X-Consul-Token': cluster.token, 'X-Proconsul-Floating': '1' };
    for (const [at, machine] of CLIENTS.entries())
      for (const [kind, Check] of Object.entries(CHECKS)) {
        const body = JSON.stringify({
          ID: `${kind}-${machine}`,
          Name: machine,
          Address: ADDRESSES[machine],
          Check,
        });
        const elsewhere = cluster.clients[(at + 1) % CLIENTS.length];
        expect(
          (await cluster.fetch(elsewhere, 'agent/service/register', { method: 'PUT', headers, body })).status,
        ).toBe(200);
      }
    for (const machine of ['client1', 'client2'])
      await reaches(machine, { Node: machine, Status: 'critical', Output: `not running on ${machine}` });
    await isRunning('client3');

    const file = join(folder.path, 'services.json');
    const checks = [...Object.values(CHECKS), { Args: ['true'], Interval: '1s' }];
    writeFileSync(
      file,
      JSON.stringify(checks.map((Check, n) => ({ Name: `applied${n}`, Address: ADDRESSES.client3, Check }))),
    );
    expect(await cluster.cli(cluster.firstGateway, ['apply', '-yes', '-owner=test', '-f', file])).toEqual({
      code: 0,
      output: expect.stringContaining('applied2'),
    });
    await eventuallyHolds(async () =>
      expect(await checksOf('applied0')).toMatchObject([{ Output: 'running on client3' }]),
    );
  });
});
