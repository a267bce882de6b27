/**
 * Follows docs/operate/security.md to enable ACLs and gossip encryption on a running cluster under continuous load.
 */

import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import type { Tree } from '../../../shared/formats/tree.ts';
import { setIn } from '../../../shared/model/read-tree.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { cli, temporaryFolder } from '../../e2e/agent-process.ts';
import { pace } from '../../timing.ts';

const page = readFileSync(join(import.meta.dirname, '../../../docs/operate/security.md'), 'utf8');
const section = /^## Securing a running cluster\n(.*?)^## /ms.exec(page)?.[1] ?? '';
const [makeTokens = '', giveToken = ''] = [...section.matchAll(/^```sh\n(.*?)^```/gms)].map(
  ([, text]) => text,
);

/** Returns the settings in one column of the guide's table. */
function settingsAt(time: 1 | 2 | 3, key: string): Tree {
  const tree: Tree = { encrypt: key };
  for (const [, name = '', ...cells] of section.matchAll(
    /^\| `([\w.]+)` \| `(.+)` \| `(.+)` \| `(.+)` \|$/gm,
  ))
    setIn(tree, name, JSON.parse(cells[time - 1] ?? ''));
  return tree;
}

const folder = temporaryFolder();
const programs = join(folder.path, 'bin');
const configFileOf = (name: string) => join(folder.path, `${name}.json`);
const gateways: LocalProcess[] = [];
let pool: LocalCluster;
/** The gateway address and token that clients currently use. */
const known = { gateway: '', token: '' };

beforeAll(async () => {
  mkdirSync(programs);
  writeFileSync(join(programs, 'proconsul'), `#!/bin/sh\nexec ${process.execPath} ${AGENT_PROGRAM} "$@"\n`, {
    mode: 0o755,
  });
  writeFileSync(join(programs, 'hostname'), '#!/bin/sh\necho $NODE_NAME\n', { mode: 0o755 });
  for (const name of ['server1', 'server2', 'server3', 'client1']) writeFileSync(configFileOf(name), '{}');
  pool = await startCluster({
    servers: 3,
    clients: 1,
    flagsOf: (name) => [`-config-file=${configFileOf(name)}`],
  });
  known.gateway = pool.firstGateway.url;
});
afterAll(async () => {
  await Promise.all(gateways.map((gateway) => gateway.stop('SIGKILL')));
  await pool?.stop();
  folder.remove();
});

/** Runs the guide's commands verbatim against the agent. */
function shell(agent: AgentMember, commands: string, token = ''): Promise<string> {
  const env = {
    PATH: `${programs}:${process.env.PATH}`,
    NODE_NAME: agent.name,
    CONSUL_HTTP_ADDR: agent.url,
    CONSUL_HTTP_TOKEN: token,
  };
  return new Promise((resolve, reject) => {
    execFile('sh', ['-ec', commands], { env }, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`${commands}\n${stdout}${stderr}`)),
    );
  });
}

async function configureAndRestart(tree: Tree): Promise<void> {
  for (const agent of pool.agents) writeFileSync(configFileOf(agent.name), JSON.stringify(tree));
  for (const agent of pool.agents) {
    await agent.process.stop('SIGTERM');
    agent.start();
    await eventually(
      async () => {
        const state = await shell(agent, 'proconsul operator autopilot state', known.token);
        return /^Failure Tolerance: +1$/m.test(state);
      },
      `${agent.name} to be back`,
      500,
    );
  }
}

/** Starts one writer and one reader. */
function startLoad() {
  const failures: string[] = [];
  let done = 0;
  let isOver = false;
  const send = (path: string, body?: string) =>
    requestText(known.gateway + path, { token: known.token || undefined, body }).catch((error) => {
      failures.push(`${path}: ${error}`);
      return '';
    });
  const writing = (async () => {
    while (!isOver) {
      const text = String(++done);
      await send('/v1/kv/count', text);
      const found = await send('/v1/kv/count?raw');
      if (found !== text) failures.push(`wrote ${text}, read ${found}`);
      await send('/v1/agent/service/register', '{"Name":"web","Port":80}');
      await pace(50);
    }
  })();
  const reading = (async () => {
    while (!isOver) {
      const found = await send('/v1/health/service/consul?passing');
      if (!found.includes('"ServiceName":"consul"') && !found.includes('"Service":"consul"'))
        failures.push(found);
      await pace(25);
    }
  })();
  return {
    async stop() {
      isOver = true;
      await Promise.all([writing, reading]);
      return { done, failures };
    },
  };
}

test('no request fails during the rollout, and anonymous requests are denied afterwards', async () => {
  const [first] = pool.agents as [AgentMember];
  const use = startLoad();
  const key = (await shell(first, 'proconsul keygen')).trim();
  await configureAndRestart(settingsAt(1, key));

  const output = await shell(first, `${makeTokens}\necho "management: $CONSUL_HTTP_TOKEN"`);
  const management = /^management: (.+)$/m.exec(output)?.[1] ?? expect.fail(output);
  const ofGateways = /^SecretID: +(.+)$/m.exec(output)?.[1] ?? expect.fail(output);
  for (const agent of pool.agents) await shell(agent, giveToken, management);
  const port = (await freePorts(1))(0).http;
  const gateway = startProcess({
    name: 'gateway',
    args: [GATEWAY_PROGRAM],
    env: { GATEWAY_LISTEN: `127.0.0.1:${port}`, GATEWAY_NODES: first.url, GATEWAY_TOKEN: ofGateways },
  });
  gateways.push(gateway);
  const url = `http://127.0.0.1:${port}`;
  await eventually(async () => (await fetch(`${url}/ready`)).ok, 'the other gateway');
  Object.assign(known, { gateway: url, token: management });
  await pool.firstGateway.process.stop('SIGTERM');

  await configureAndRestart(settingsAt(2, key));
  await configureAndRestart(settingsAt(3, key));
  const { done, failures } = await use.stop();
  expect(failures).toEqual([]);
  expect(done).toBeGreaterThan(0);

  expect(await (await fetch(`${url}/v1/catalog/nodes`)).json()).toEqual([]);
  expect((await fetch(`${url}/v1/kv/count`)).status).toBe(403);
  expect(await cli(first, 'members', `-token=${management}`)).toMatchObject({ code: 0 });
});
