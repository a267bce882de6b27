/** Machine loss, disaster recovery and mixed releases on clusters made by `init`, with `auto_encrypt` clients. */

import { execFile } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, portFlags } from '../../../launch/programs.ts';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';

/** Machine 0 is the server. The others are clients, all named `client`. */
const [SERVER, CLIENT, OTHER] = [0, 1, 2];
const addressOf = (machine: number): string => `127.0.0.${machine + 1}`;

async function createSite(overrides: object = {}) {
  const folder = temporaryFolder();
  const etc = join(folder.path, 'etc');
  const portsOf = await freePorts(3);
  const processes = new Map<number, LocalProcess>();
  const urlOf = (machine: number) => `http://127.0.0.1:${portsOf(machine).http}`;
  const management = () => readFileSync(join(etc, 'management.token'), 'utf8').trim();
  const dataDir = (machine: number) => join(folder.path, `data${machine}`);

  function call<T>(machine: number, method: string, path: string, body?: object): Promise<T> {
    const headers = { 'X-Proconsul-Floating': '1' };
    return requestJson(`${urlOf(machine)}/v1/${path}`, { method, token: management(), headers, body });
  }
  function shell(commands: string) {
    const script = `proconsul() { "${process.execPath}" "${AGENT_PROGRAM}" "$@"; }\n${commands.replaceAll('/etc/proconsul', etc)}`;
    return promisify(execFile)('sh', ['-ec', script], { cwd: folder.path });
  }
  const kill = (machine: number) => processes.get(machine)?.stop('SIGKILL');

  return {
    call,
    shell,
    kill,
    output: (machine: number) => processes.get(machine)?.output() ?? '',
    async init() {
      rmSync(etc, { recursive: true, force: true });
      await shell('proconsul init -out /etc/proconsul -address 127.0.0.1');
      writeFileSync(
        join(etc, 'env'),
        `export CONSUL_HTTP_ADDR=${urlOf(SERVER)} CONSUL_HTTP_TOKEN=${management()}\n`,
      );
    },
    start(machine: number) {
      const config = JSON.parse(
        readFileSync(join(etc, machine === SERVER ? 'server1' : 'client', 'agent.json'), 'utf8'),
      );
      const own =
        machine === SERVER
          ? { retry_join: [], auto_encrypt: { allow_tls: true } }
          : {
              node_name: 'client',
              retry_join: [`127.0.0.1:${portsOf(SERVER).serfLan}`],
              retry_interval: '1s',
              auto_encrypt: { tls: true },
              tls: { defaults: { ca_file: config.tls.defaults.ca_file, verify_outgoing: true } },
              service: { name: `local${machine}`, token: management() },
            };
      const file = join(folder.path, `${machine}.json`);
      writeFileSync(
        file,
        JSON.stringify({
          ...config,
          ...own,
          ...overrides,
          ports: {},
          data_dir: dataDir(machine),
        }),
      );
      const args = [
        AGENT_PROGRAM,
        'agent',
        `-config-file=${file}`,
        ...portFlags(portsOf(machine)),
        `-bind=${addressOf(machine)}`,
      ];
      processes.set(machine, startProcess({ name: `machine${machine}`, args }));
    },
    async destroy(machine: number) {
      await kill(machine);
      rmSync(dataDir(machine), { recursive: true });
    },
    /** Saves the wait for gossip's periodic reconnect. */
    rejoin: () =>
      eventually(
        () => call(SERVER, 'PUT', `agent/join/${addressOf(CLIENT)}:${portsOf(CLIENT).serfLan}`),
        'the client to rejoin',
      ),
    /** Waits until the catalog has this machine as `client`, and a floating service on it reports its health. */
    async expectWorking(machine: number) {
      await eventually(async () => {
        const { Node, Services } = await call(SERVER, 'GET', 'catalog/node/client');
        const ID = readFileSync(join(dataDir(machine), 'node-id'), 'utf8').trim();
        expect(Node).toMatchObject({ ID, Address: addressOf(machine) });
        expect(Services).toHaveProperty(`local${machine}`);
        await call(machine, 'PUT', 'agent/service/register', { Name: 'web', Check: { TTL: '1h' } });
        // Until gossip has admitted this agent, the leader leaves the service with another.
        return call(machine, 'GET', 'agent/service/web');
      }, `machine ${machine} to be the client`);
      for (const [verb, count] of [
        ['fail', 0],
        ['pass', 1],
      ] as const) {
        await eventually(() => call(machine, 'PUT', `agent/check/${verb}/service:web`), 'the check update');
        await eventually(
          async () =>
            (await call<HealthEntry[]>(SERVER, 'GET', 'health/service/web?passing')).length === count,
          `the check to ${verb}`,
        );
      }
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([...processes.keys()].map(kill));
      folder.remove();
    },
  };
}

async function deploy(site: Awaited<ReturnType<typeof createSite>>): Promise<void> {
  await site.init();
  site.start(SERVER);
  site.start(CLIENT);
  await site.expectWorking(CLIENT);
}

const SAVE = '. /etc/proconsul/env; proconsul snapshot save backup.snap';

test.concurrent('a second agent gets a node name only after the first has died', async () => {
  await using site = await createSite();
  await deploy(site);
  site.start(OTHER);
  await eventually(() => /conflict/i.test(site.output(SERVER)), 'the conflict to be reported');
  expect(await site.call(SERVER, 'GET', 'catalog/node/client')).toMatchObject({
    Node: { Address: addressOf(CLIENT) },
  });
  await site.destroy(OTHER);
  await site.destroy(CLIENT);
  await eventually(() => site.output(SERVER).includes('member failed'), 'the client to fail');
  site.start(OTHER);
  await site.expectWorking(OTHER);
});

test.concurrent.each([
  ['with', {}],
  ['without', { encrypt: undefined }],
])('a running client follows a restore into an empty server, %s a gossip key', async (_, overrides) => {
  await using site = await createSite(overrides);
  await deploy(site);
  await site.shell(SAVE);
  await site.destroy(SERVER);
  site.start(SERVER);
  await site.rejoin();
  await site.expectWorking(CLIENT);
  await site.shell('. /etc/proconsul/env; proconsul snapshot restore backup.snap');
  // Only a new connection shows whether the server trusts the client's certificate.
  await site.kill(SERVER);
  site.start(SERVER);
  await site.rejoin();
  await site.expectWorking(CLIENT);
});

test.concurrent('the runbook restores a cluster whose init files are lost', async () => {
  await using site = await createSite();
  await deploy(site);
  await site.shell(`. /etc/proconsul/env; proconsul kv put saved yes; ${SAVE}`);
  await Promise.all([SERVER, CLIENT].map(site.destroy));
  await deploy(site);
  await site.shell(
    documentedCommands('reference/snapshots.md', 'Restoring without the original files').join('\n'),
  );
  await site.expectWorking(CLIENT);
  expect(await site.call(CLIENT, 'GET', 'kv/saved')).toMatchObject([{ Value: btoa('yes') }]);
  for (const token of ['$GATEWAY_TOKEN', '$(cat /etc/proconsul/discovery.token)']) {
    const { stdout } = await site.shell(
      `. /etc/proconsul/env; . /etc/proconsul/gateway/gateway.env; proconsul catalog nodes -token=${token}`,
    );
    expect(stdout).toContain('client');
  }
});
