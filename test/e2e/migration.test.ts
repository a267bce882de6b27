/**
 * Migrates a real Consul cluster by following docs/moving-from-consul.md, while clients write keys and look
 * up a service.
 */

import { execFile } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import {
  AGENT_PROGRAM,
  type AgentPorts,
  fetchJson,
  freePorts,
  GATEWAY_PROGRAM,
  portFlags,
} from '../../launch/pool.ts';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import type { Member } from '../../shared/model/agent.ts';
import type { HealthEntry } from '../../shared/model/catalog.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { temporaryFolder } from './agent-process.ts';
import { documentedCommands } from './documented-commands.ts';
import { findConsul } from './tools.ts';

const consul = findConsul();
const [
  gatewayForOld = '',
  ,
  look = '',
  follow = '',
  compare = '',
  gatewayForNew = '',
  keep = '',
  moveMachine = '',
  compareWithKept = '',
] = documentedCommands('moving-from-consul.md');

const MACHINES = ['machine1', 'machine2'];

describe.runIf(consul !== undefined)('a Consul cluster with two machines', () => {
  const folder = temporaryFolder();
  const programs = join(folder.path, 'bin');
  const running: LocalProcess[] = [];
  const portsAt = new Map<string, AgentPorts>();
  const urlOf = (name: string) => `http://127.0.0.1:${portsAt.get(name)?.http}`;
  /** The gateway URL that clients currently use. */
  let gateway = '';

  /** Substitutes the test's addresses and directories into the guide's commands. */
  function inTest(commands: string, replaced: Readonly<Record<string, string>>): string {
    return Object.entries(replaced).reduce((text, [from, to]) => {
      expect(text).toContain(from);
      return text.replaceAll(from, to);
    }, commands);
  }
  const envOf = (name: string) => ({
    PATH: `${programs}:${process.env.PATH}`,
    OLD: urlOf('old'),
    NEW: urlOf('new'),
    CONSUL_HTTP_ADDR: urlOf(name),
    CONSUL_HTTP_TOKEN_FILE: join(folder.path, 'new.token'),
  });
  function start(name: string, commands: string, env = envOf('new')): LocalProcess {
    const started = startProcess({
      name,
      program: 'sh',
      args: ['-ec', `cd ${folder.path}\n${commands}`],
      env,
    });
    running.push(started);
    return started;
  }
  async function shell(commands: string): Promise<{ readonly code: number; readonly output: string }> {
    const { promise, resolve } = Promise.withResolvers<{ code: number; output: string }>();
    execFile('sh', ['-ec', commands], { cwd: folder.path, env: envOf('new') }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : Number(error.code), output: stdout + stderr }),
    );
    return promise;
  }
  async function startGateway(commands: string, replaced: Readonly<Record<string, string>>): Promise<string> {
    const port = (await freePorts(1))(0).http;
    const exec = inTest(commands, {
      ...replaced,
      '0.0.0.0:8500': `127.0.0.1:${port}`,
      'proconsul-gateway': 'exec proconsul-gateway',
    });
    start('gateway', exec);
    const url = `http://127.0.0.1:${port}`;
    await eventually(async () => (await fetch(`${url}/ready`)).ok, 'the gateway');
    return url;
  }
  const configure = (name: string, settings: object) => {
    mkdirSync(join(folder.path, name, 'consul.d'), { recursive: true });
    writeFileSync(join(folder.path, name, 'consul.d/agent.json'), JSON.stringify(settings));
  };
  const nodeOf = (name: string) => ({ node_name: name, retry_interval: '1s' });

  beforeAll(async () => {
    mkdirSync(programs);
    const program = (name: string, path: string) =>
      writeFileSync(join(programs, name), `#!/bin/sh\nexec ${path} "$@"\n`, { mode: 0o755 });
    program('consul', consul ?? '');
    program('proconsul', `${process.execPath} ${AGENT_PROGRAM}`);
    program('proconsul-gateway', `${process.execPath} ${GATEWAY_PROGRAM}`);
    for (const name of ['old.token', 'new.token']) writeFileSync(join(folder.path, name), 'no ACLs here\n');
    const names = ['old', 'new', ...MACHINES];
    const portsOf = await freePorts(names.length);
    for (const [at, name] of names.entries()) portsAt.set(name, portsOf(at));
    const server = (name: string) =>
      `-server -bootstrap -node=${name} -data-dir=${folder.path}/${name} ${flagsOf(name)}`;
    start('old', `exec consul agent ${server('old')}`);
    const key = (await shell('proconsul keygen')).output.trim();
    start('new', `exec proconsul agent ${server('new')} -encrypt=${key}`);
    for (const name of ['old', 'new'])
      await eventually(() => fetchJson<unknown[]>(`${urlOf(name)}/v1/catalog/nodes`), `${name} to lead`);
    for (const name of MACHINES) {
      configure(name, { ...nodeOf(name), retry_join: [`127.0.0.1:${portsAt.get('old')?.serfLan}`] });
      start(name, `exec consul agent -config-dir=${name}/consul.d -data-dir=${name}/consul ${flagsOf(name)}`);
      const service = { ID: `web-${name}`, Name: 'web', Port: 80, Check: { TTL: '1h' } };
      await eventually(async () => {
        const body = JSON.stringify(service);
        return (await fetch(`${urlOf(name)}/v1/agent/service/register`, { method: 'PUT', body })).ok;
      }, `${name} to take a service`);
      // A restarted agent restores a TTL check's last heartbeat, not its initial status.
      await fetch(`${urlOf(name)}/v1/agent/check/pass/service:web-${name}`, { method: 'PUT' });
    }
    await eventually(async () => (await instances(urlOf('old'))).length === 2, 'both services');
    configureNew = (name) =>
      configure(name, {
        ...nodeOf(name),
        retry_join: [`127.0.0.1:${portsAt.get('new')?.serfLan}`],
        encrypt: key,
      });
  });
  let configureNew: (name: string) => void;
  const flagsOf = (name: string) => portFlags(portsAt.get(name) as AgentPorts).join(' ');
  afterAll(async () => {
    await Promise.all(running.map((each) => each.stop('SIGKILL')));
    folder.remove();
  });

  const instances = async (url: string) =>
    (await fetchJson<HealthEntry[]>(`${url}/v1/health/service/web?passing`)) ?? [];

  /** Starts two closed-loop clients: one increments a key and one looks up instances. */
  function startLoad() {
    const failures: string[] = [];
    let count = 0;
    let isOver = false;
    const request = async (url: string, body?: string) => {
      try {
        const response = await fetch(url, body === undefined ? {} : { method: 'PUT', body });
        const text = await response.text();
        if (response.status !== 200) failures.push(`${url}: ${response.status} ${text}`);
        return text;
      } catch (error) {
        failures.push(`${url}: ${error}`);
        return '';
      }
    };
    const counting = (async () => {
      while (!isOver) {
        const at = gateway;
        await request(`${at}/v1/kv/count`, String(++count));
        const found = await request(`${at}/v1/kv/count?raw`);
        if (found !== String(count)) failures.push(`wrote ${count}, read ${found}`);
      }
    })();
    const looking = (async () => {
      while (!isOver) {
        const found = await request(`${gateway}/v1/health/service/web?passing`);
        if (!found.includes('"Service":"web"')) failures.push(`no instance found: ${found}`);
      }
    })();
    return {
      async stop() {
        isOver = true;
        await Promise.all([counting, looking]);
        return { count, failures };
      },
    };
  }

  test('migrates without client errors', async () => {
    const nodes = 'http://10.0.0.1:8500,http://10.0.0.2:8500,http://10.0.0.3:8500';
    gateway = await startGateway(gatewayForOld, { [nodes]: urlOf('old') });
    const use = startLoad();

    expect(await shell(look)).toMatchObject({
      code: 0,
      output: expect.stringContaining('Nothing was written'),
    });
    const following = start('import', follow.replace('proconsul', 'exec proconsul'));
    await eventually(() => following.output().includes('Following'), 'the data to be there');
    const { output } = await shell(compare);
    expect(output.replace('~ keys: count: Value\n', '')).toBe('');

    gateway = await startGateway(gatewayForNew, {});
    expect(await shell(keep)).toMatchObject({ code: 0 });
    for (const name of MACHINES) {
      configureNew(name);
      const folders = { '/opt/': `${name}/`, '/etc/consul.d': `${name}/consul.d` };
      const commands = inTest(moveMachine, {
        ...folders,
        'http://127.0.0.1:8500': urlOf(name),
        'proconsul agent': `exec proconsul agent ${flagsOf(name)}`,
      });
      start(name, commands, envOf(name));
      await eventually(async () => {
        const found = await instances(urlOf('new'));
        return found.some(
          ({ Checks, Node }) => Node.Node === name && Checks.some(({ CheckID }) => CheckID === 'serfHealth'),
        );
      }, `${name} in the new cluster`);
    }
    // The last agent is still cleaning up its imported placeholder entries.
    await eventually(async () => (await shell(compareWithKept)).code === 0, 'everything to be there');
    const { count, failures } = await use.stop();
    expect(failures).toEqual([]);
    expect(count).toBeGreaterThan(0);

    await following.stop('SIGINT');
    const members = (await fetchJson<Member[]>(`${urlOf('new')}/v1/agent/members`)) ?? [];
    expect(members.map(({ Name }) => Name).sort()).toEqual([...MACHINES, 'new']);
    expect(await (await fetch(`${urlOf('new')}/v1/kv/count?raw`)).text()).toBe(String(count));
  });
});
