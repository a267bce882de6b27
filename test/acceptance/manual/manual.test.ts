/** Runs the examples of the introductory pages and the HTTP reference through the gateway of a secured cluster, and compares their output. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import {
  documentedCommands,
  documentedExamples,
  documentedPage,
  patternOf,
  withoutSpace,
} from '../../e2e/documented-commands.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { TUNING_VARIABLES } from '../../tuning.ts';

const PAGES = [
  'start/services.md',
  'guides/kv.md',
  'guides/filters.md',
  'guides/prepared-queries.md',
  'guides/watches.md',
  'reference/http-api.md',
  'guides/undo.md',
];
const END_OF_EXAMPLE = '-- end of example --';
/** Where `.ci/run` installs `jq`. */
const CI_PROGRAMS = join(import.meta.dirname, '../../../.cache/conda/programs/bin');
const CLI = join(import.meta.dirname, '../../../packaging/proconsul.cjs');

const cluster = new LocalCluster();
const bin = join(cluster.folder, 'bin');
const watchesFile = join(cluster.folder, 'watches.hcl');
let server: Member;
let gateway: Member;

beforeAll(async () => {
  mkdirSync(bin);
  writeProgram('proconsul', `exec "${process.execPath}" "${CLI}" "$@"`);
  writeFileSync(watchesFile, '');
  await cluster.init(CURRENT, 1);
  server = await cluster.agent('server1', {}, 'server1', [`-config-file=${watchesFile}`]);
  gateway = await cluster.gateway('gateway');
  for (const machine of [server, gateway]) await machine.run(CURRENT);
  await eventually(() => cluster.call(gateway, 'agent/members'));
});
afterAll(() => cluster.stop());

test.each(PAGES)('the examples of %s print what it shows', async (page) => {
  const examples = documentedExamples(page);
  expect(examples.map(({ commands }) => commands)).toEqual(documentedCommands(page));
  const printed = await run(examples.map(({ commands }) => commands));
  for (const [i, { commands, output }] of examples.entries())
    expect.soft(withoutSpace(printed[i]), commands).toMatch(patternOf(output));
});

test('the watches of watches.md call their handlers after a reload', async () => {
  const bodies = [];
  await using webhook = createServer(async (request, response) => {
    bodies.push(await json(request));
    response.end();
  });
  await once(webhook.listen(0, '127.0.0.1'), 'listening');
  await cluster.call(gateway, 'kv/site/banner', 'Open');
  await cluster.call(gateway, 'agent/service/register', { ID: 'web-2', Name: 'web', Address: '10.0.0.8' });
  const upstreams = join(cluster.folder, 'upstreams.json');
  writeProgram('update-upstreams', `cat > "${upstreams}"`);
  const [, watches] = /^```hcl\n(.*?)^```/ms.exec(documentedPage('guides/watches.md'));
  writeFileSync(
    watchesFile,
    watches
      .replaceAll('SECRET', cluster.token)
      .replace('/usr/local/bin', bin)
      .replace(':9000', `:${webhook.address().port}`),
  );
  await cluster.call(server, 'agent/reload', '');
  await eventually(() => bodies.length > 0 && readFileSync(upstreams, 'utf8').includes('"web-2"'));
  expect(bodies[0]).toMatchObject([{ Key: 'site/banner' }]);
});

test('the common policies of acl-rules.md suffice for their tasks', async () => {
  const callerFor = async (task: string, machine: Member) => {
    const row = documentedPage('reference/acl-rules.md').split(`\n| ${task}`)[1];
    const Rules = /\| `(.*)` \|/.exec(row)[1].replace('n7', server.name);
    const { ID } = await cluster.call(server, 'acl/policy', { Name: crypto.randomUUID(), Rules });
    const { SecretID } = await cluster.call(server, 'acl/token', { Policies: [{ ID }] });
    return async (method: string, path: string, body?: object) => {
      const headers = { 'X-Consul-Token': SecretID };
      const response = await cluster.fetch(machine, path, { method, headers, body: JSON.stringify(body) });
      const text = await response.text();
      expect(response.status, text).toBe(200);
      return text && JSON.parse(text);
    };
  };
  const register = await callerFor('Register', gateway);
  await register('PUT', 'agent/service/register', { Name: 'web', Address: '10.0.0.9', Check: { TTL: '1h' } });
  await register('PUT', 'agent/check/pass/service:web');
  const discover = await callerFor('Discover', gateway);
  expect(await discover('GET', 'health/service/web')).not.toEqual([]);
  for (const [task, machine] of Object.entries({ 'Take [locks]': gateway, 'Take them': server })) {
    const call = await callerFor(task, machine);
    const { ID } = await call('PUT', 'session/create', { TTL: '1h' });
    expect(await call('PUT', `kv/locks/${machine.name}?acquire=${ID}`)).toBe(true);
  }
});

test.runIf(canUseNamespaces())(
  'the one-machine trial is secured, serves DNS and gains a datacenter',
  async () => {
    const [trial] = documentedCommands('operate/security.md', 'Creating a secured cluster');
    const [datacenter] = documentedCommands('operate/datacenters.md', 'Trying it on one machine');
    const script = `ip link set lo up
    ${trial}
    until proconsul services register -name web -address 10.0.0.7; do sleep 0.2; done
    curl -s http://127.0.0.1:8500/v1/kv/any
    until dig @127.0.0.1 -p 8600 +short web.service.consul | grep 10.0.0.7; do sleep 0.2; done
    ${datacenter}
    kill -KILL $!
    wait $! || true
    for port in 8600 8610; do for dc in dc2 dc9; do dig @127.0.0.1 -p $port +time=30 other.service.$dc.consul; done; done`;
    // The background processes end with their PID namespace.
    const { stdout } = await promisify(execFile)(
      'unshare',
      ['--net', '--pid', '--kill-child', 'bash', '-ec', script],
      {
        cwd: mkdtempSync(join(cluster.folder, 'shell-')),
        env: { PATH: `${bin}:${process.env.PATH}:${CI_PROGRAMS}`, ...TUNING_VARIABLES },
        timeout: 300_000,
        killSignal: 'SIGKILL',
      },
    );
    expect(stdout).toMatch(/Permission denied: anonymous token.*10\.0\.0\.7.*10\.9\.0\.1/s);
    // An unreachable datacenter, then an unknown one, at the gateway and at the agent.
    expect(stdout.match(/(?<=status: )\w+/g)).toEqual(['SERVFAIL', 'NXDOMAIN', 'SERVFAIL', 'NXDOMAIN']);
  },
);

function writeProgram(name: string, script: string) {
  writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

/** Runs code blocks in one shell, after the manual's setup, and returns the output of each. */
async function run(blocks: readonly string[]): Promise<string[]> {
  const [connect] = documentedCommands('start/compose.md', 'Connecting');
  const setup = connect.replace(/.*docker compose.*\n/g, '');
  const script = setup + blocks.map((block) => `${block}echo '${END_OF_EXAMPLE}'\n`).join('');
  const { stdout } = await promisify(execFile)(
    'bash',
    ['-euo', 'pipefail', '-c', script.replaceAll('http://127.0.0.1:8500', gateway.url)],
    {
      cwd: mkdtempSync(join(cluster.folder, 'shell-')),
      env: {
        ...process.env,
        PATH: `${bin}:${process.env.PATH}:${CI_PROGRAMS}`,
        CONSUL_HTTP_ADDR: gateway.url,
        CONSUL_HTTP_TOKEN: cluster.token,
      },
    },
  );
  return stdout.split(END_OF_EXAMPLE);
}
