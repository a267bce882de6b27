/**
 * Migrates a secured Consul cluster with the commands of docs/guides/moving-from-consul.md, while three machines look up
 * every service and two contend for a lock.
 *
 * @module-tag starts-first
 */

import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFailed, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { HUB_ADDRESS, Network, serverAddress } from '../../chaos/network.ts';
import { doctorRule } from '../../doctor-rule/processes.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findConsul } from '../../e2e/tools.ts';
import { installPrograms } from './migration-programs.ts';

const consul = findConsul();
const [
  init,
  server,
  setting,
  preview,
  mirror,
  status,
  diff,
  move,
  gateway,
  moveKeys,
  back,
  keysBack,
  finish,
] = documentedCommands('guides/moving-from-consul.md');

const MACHINES = ['m1', 'm2', 'm3'];
const HOSTS = ['old', 'new', ...MACHINES];
const SERVICES = [...MACHINES.map((name) => `web-${name}`), 'floating'];
const [OLD, NEW] = [serverAddress(0), serverAddress(1)];
const OLD_TOKEN = '11111111-1111-1111-1111-111111111111';
const APP_TOKEN = '22222222-2222-2222-2222-222222222222';
/** For probes that start a program. */
const POLL_MS = 1000;

describe.runIf(consul !== undefined && canUseNamespaces())('a secured Consul cluster', () => {
  const folder = temporaryFolder();
  const at = (...names) => join(folder.path, ...names);
  const said = { m1: [], m2: [], m3: [] };
  let network: Network;

  function start(host, commands, onOutput?) {
    const script = `${setting}\n${commands}`
      .replace(' -address=10.0.1.2 -address=10.0.1.3', '')
      .replaceAll('10.0.1.1', NEW)
      .replaceAll('10.0.0.1', OLD)
      .replaceAll('/etc/proconsul', at('init'));
    return startProcess({
      name: host,
      wrapper: [
        'ip',
        'netns',
        'exec',
        host === 'hub' ? network.hub : network.namespaceOf(HOSTS.indexOf(host)),
      ],
      program: 'sh',
      args: ['-ec', `cd ${folder.path}\n${script}`],
      env: { PATH: `${at('bin')}:${process.env.PATH}`, HOST: at(host) },
      onOutput,
    });
  }
  async function run(host, commands, code = 0) {
    const shell = start(host, commands);
    expect((await shell.exited).code, `${commands}\n${shell.output()}`).toBe(code);
    return shell.output();
  }
  const curl = (host, url, token, body?) =>
    run(
      host,
      `curl -fsS --cacert consul-agent-ca.pem -H "X-Consul-Token: ${token}" '${url}' ${body === undefined ? '' : `-X${url.endsWith('query') ? 'POST' : 'PUT'} -d '${JSON.stringify(body)}'`}`,
    );
  const inOld = (path, body?) => curl('hub', `https://${OLD}:8501/v1/${path}`, OLD_TOKEN, body);
  const inNew = (path, body?) =>
    curl('hub', `https://${NEW}:8501/v1/${path}`, '$(cat init/management.token)', body);
  const flag = (name, isSet) => (isSet ? writeFileSync(at(name), '') : rmSync(at(name), { force: true }));
  const count = (name, word) => said[name].filter((line) => line.startsWith(word)).length;
  const says = (name, word, times = 1) => {
    const before = count(name, word);
    return eventually(() => count(name, word) >= before + times, `${name} to say ${word}`);
  };
  const lost = () =>
    MACHINES.flatMap((name) =>
      said[name].filter((line) => line.startsWith('lost')).map((line) => `${name} ${line}`),
    );

  const runDoctor = () => run('hub', 'proconsul doctor || true').catch(String);
  /** Lookups need no doctor rule, because one that is `lost` fails the test. */
  function observeContender(name, line) {
    if (/^(?:wrote|denied|refused)/.test(line))
      doctorRule.begin(`the contender on ${name}`, runDoctor)(!line.startsWith('refused'));
  }

  async function startImporter() {
    const importer = start('hub', mirror);
    await eventually(() => importer.output().includes('Mirroring.') || !importer.isRunning(), 'the importer');
    expect(importer.output()).toContain('Mirroring.');
    return importer;
  }
  /** A machine's own lookups are exempt from when its agent stops until the next one has synced. */
  async function moved(name, commands, code = 0) {
    const shell = start(name, commands, (text) => {
      if (text.includes('Stopping')) flag(`${name}.look`, false);
      if (text.includes('Waiting for the importer')) flag(`${name}.look`, true);
    });
    expect((await shell.exited).code, shell.output()).toBe(code);
    await says(name, 'looked');
    expect(lost()).toEqual([]);
    return shell.output();
  }
  async function stopContender(name, inCluster) {
    flag(`${name}.contend`, false);
    await eventually(
      async () => JSON.parse(await inCluster(`session/node/${name}`)).length === 0,
      'no sessions',
      POLL_MS / 4,
    );
  }
  /** Lookups continue past the next time that Consul's leader reconciles its catalog with gossip, once a minute. */
  async function keepLooking() {
    const reconciliations = async () => {
      const metrics = await inOld('agent/metrics?format=prometheus');
      return Number(/^consul_leader_reconcile_count (\d+)$/m.exec(metrics)[1]);
    };
    const before = await reconciliations();
    await eventually(async () => (await reconciliations()) > before, "Consul's reconciliation", POLL_MS);
    await Promise.all(MACHINES.map((name) => says(name, 'looked', 4)));
    expect(lost()).toEqual([]);
  }

  beforeAll(async () => {
    network = Network.create(HOSTS.length);
    installPrograms(folder.path, consul, '-listen=0.0.0.0:8500');
    writeFileSync(at('old.token'), OLD_TOKEN);
    const plain = 'unset CONSUL_HTTP_TOKEN_FILE CONSUL_CACERT';
    await run(
      'hub',
      `${plain}; consul tls ca create; consul tls cert create -server -additional-ipaddress=${OLD}; consul tls cert create -client`,
    );
    for (const name of ['old', ...MACHINES]) {
      const isServer = name === 'old';
      const role = isServer ? 'server' : 'client';
      const settings = {
        // The new server has the same name.
        node_name: isServer ? 'server1' : name,
        data_dir: at(name, 'consul'),
        bind_addr: serverAddress(HOSTS.indexOf(name)),
        primary_datacenter: 'dc1',
        disable_update_check: true,
        encrypt: Buffer.alloc(32, 7).toString('base64'),
        ca_file: at('consul-agent-ca.pem'),
        cert_file: at(`dc1-${role}-consul-0.pem`),
        key_file: at(`dc1-${role}-consul-0-key.pem`),
        verify_incoming_rpc: true,
        verify_outgoing: true,
        verify_server_hostname: true,
        acl: {
          enabled: true,
          default_policy: 'deny',
          tokens: isServer ? { master: OLD_TOKEN, agent: OLD_TOKEN } : { default: APP_TOKEN },
        },
        ...(isServer
          ? {
              server: true,
              bootstrap: true,
              ports: { https: 8501 },
              addresses: { https: OLD },
              telemetry: { prometheus_retention_time: '1h' },
            }
          : { retry_join: [OLD], retry_interval: '1s' }),
      };
      mkdirSync(at(name, 'consul.d'), { recursive: true });
      writeFileSync(at(name, 'consul.d/agent.json'), JSON.stringify(settings));
    }
    const check = { http: 'http://127.0.0.1:8080', interval: '3s', timeout: '60s' };
    writeFileSync(
      at('m1/consul.d/web.hcl'),
      `service {\n name = "web-m1"\n check {\n http = "${check.http}"\n interval = "3s"\n timeout = "60s"\n }\n}\n`,
    );
    await run('old', 'systemctl enable --now consul');
    // `init` creates a policy of the same name.
    const Rules = ['node', 'service', 'key', 'session', 'query']
      .map((kind) => `${kind}_prefix "" { policy = "write" }`)
      .join(' ');
    await eventually(() => inOld('acl/policy', { Name: 'discovery', Rules }), 'Consul', POLL_MS / 4);
    await inOld('acl/token', { SecretID: APP_TOKEN, Policies: [{ Name: 'discovery' }] });
    await inOld('query', {
      Name: 'find-',
      Template: { Type: 'name_prefix_match' },
      Service: { Service: `\${name.suffix}`, OnlyPassing: true },
    });
    await inOld('kv/settings/flag', 1);
    for (const name of MACHINES) {
      await run(name, 'systemctl enable --now consul');
      let partial = '';
      const client = `exec ${process.execPath} ${import.meta.dirname}/migration-client.ts ${name} ${folder.path} ${APP_TOKEN} ${SERVICES.join(' ')}`;
      start(name, client, (text) => {
        const lines = (partial + text).split('\n');
        partial = lines.pop();
        said[name].push(...lines);
        for (const line of lines) observeContender(name, line);
      });
    }
    const register = (name, Check) =>
      eventually(() =>
        curl(name, 'http://127.0.0.1:8500/v1/agent/service/register', APP_TOKEN, {
          Name: `web-${name}`,
          Check,
        }),
      );
    await register('m2', { TTL: '1h', Status: 'passing' });
    await register('m3', check);
  });
  afterAll(() => {
    network?.[Symbol.dispose]();
    folder.remove();
  });

  test('migrates without losing an instance, a write or mutual exclusion', async () => {
    let importer: LocalProcess;
    onTestFailed(() => {
      for (const log of HOSTS.map((host) => at(host, 'log')).filter(existsSync))
        process.stderr.write(`${log}\n${readFileSync(log, 'utf8').slice(-2500)}\n`);
      process.stderr.write(`importer\n${importer?.output()}\n`);
    });
    await run('hub', init);
    start('new', `mkdir -p $HOST; ${server.trim()} >$HOST/log 2>&1`);
    await eventually(() => inNew('acl/token/self'), 'the new server', POLL_MS / 4);
    for (const name of ['m1.contend', 'm3.contend']) flag(name, true);
    await Promise.all([says('m1', 'wrote'), says('m3', 'wrote')]);
    flag('m3.hold', true);
    await says('m3', 'holding');
    const plan = await run('hub', preview);
    expect(plan).toContain(
      'Conflict: policies: discovery: exists in this cluster; imported as discovery-imported',
    );
    expect(plan).toMatch(/Held lock: app\/lock: session \S+ on m3/);
    flag('m3.hold', false);
    importer = await startImporter();
    expect(await run('hub', status)).toMatch(/running, lag/);
    expect(await inNew('acl/policy/name/discovery')).not.toContain('key_prefix');
    await eventually(
      async () => (await run('hub', diff.replace(' diff', ' diff -only=catalog'))) === '',
      'equal catalogs',
      POLL_MS,
    );
    expect(await run('hub', diff.replace(' diff', ' diff -only=dns'), 1)).toContain('DNS was not compared');
    start('hub', gateway);
    const floating = { Name: 'floating', Address: '10.9.9.9', Check: { TTL: '1h', Status: 'passing' } };
    await eventually(() =>
      curl('hub', `http://${HUB_ADDRESS}:8500/v1/agent/service/register`, APP_TOKEN, floating),
    );
    for (const service of SERVICES)
      for (const read of [inOld, inNew])
        await eventually(
          async () => JSON.parse(await read(`health/service/${service}?passing`)).length > 0,
          service,
        );
    for (const name of MACHINES) flag(`${name}.look`, true);

    expect(await run('m1', move, 1)).toContain('would end and lose its locks');
    await stopContender('m1', inOld);
    await Promise.all([moved('m1', move), moved('m2', move)]);
    flag('m1.contend', true);
    await says('m1', 'refused');
    expect(said.m1.findLast((line) => line.startsWith('refused'))).toContain('proconsul move -prefix=app/');

    flag('m3.hold', true);
    await says('m3', 'holding');
    expect(await run('hub', moveKeys, 1)).toContain('app/lock: the lock is held in Consul');
    flag('m3.hold', false);
    await stopContender('m3', inOld);
    await run('hub', moveKeys);
    const winsInConsul = count('m3', 'wrote');
    flag('m3.contend', true);
    await Promise.all([says('m1', 'wrote', 3), says('m3', 'denied', 3)]);

    await run('hub', `ip route add unreachable ${OLD}`);
    expect(await run('m3', move.replace(' move', ' move -check'), 1)).toContain(
      'cannot reach the old cluster',
    );
    await run('hub', `ip route del unreachable ${OLD}`);
    process.kill(Number(readFileSync(at('import.pid'), 'utf8')), 'SIGKILL');
    await inOld('kv/app/stray', 1);
    await inOld('kv/settings/flag', 2);
    expect(await run('hub', 'proconsul doctor', 1)).toMatch(/importer-stopped: .* stopped/);
    importer = await startImporter();
    await eventually(() => importer.output().includes('Conflict: keys: app/stray: written in Consul'));
    await inNew('kv/app/stray', Number(await inOld('kv/app/stray?raw')));
    expect(await inNew('kv/settings/flag?raw')).toBe('2');

    // While m1 stays in the new cluster, m2 moves back and m3 survives a move that fails.
    const [, failed] = await Promise.all([
      moved('m2', back),
      stopContender('m3', inOld).then(() =>
        moved('m3', move.replace(' move', ' move -start-proconsul=false'), 1),
      ),
    ]);
    expect(failed).toContain('m3 is still in Consul');
    expect(count('m3', 'wrote')).toBe(winsInConsul);
    await stopContender('m1', inNew);
    await run('hub', keysBack);
    for (const name of ['m1.contend', 'm3.contend']) flag(name, true);
    await Promise.all([says('m1', 'refused'), says('m3', 'wrote')]);
    const isReported = async () => (await runDoctor()).includes('keys-not-moved');
    await Promise.all([keepLooking(), eventually(isReported, 'the refused writes in doctor', 3 * POLL_MS)]);

    await stopContender('m3', inOld);
    await Promise.all([moved('m2', move), moved('m3', move), run('hub', moveKeys)]);
    flag('m3.contend', true);
    await Promise.all([says('m1', 'wrote'), says('m3', 'wrote')]);
    for (const name of ['m1', 'm3']) await stopContender(name, inNew);
    expect(await run('hub', finish)).toContain('The migration is finished');
    await eventually(() => !importer.isRunning(), 'the importer to stop');
    expect(Object.keys(JSON.parse(await inOld('catalog/services')))).toEqual(['consul']);
    await Promise.all(MACHINES.map((name) => says(name, 'looked', 2)));
    expect(lost()).toEqual([]);
    const acknowledged = Object.values(said).flatMap((lines) =>
      lines.flatMap((line) => /^wrote (.*)/.exec(line)?.[1] ?? []),
    );
    expect(JSON.parse(await inNew('kv/app/written/?keys'))).toEqual(expect.arrayContaining(acknowledged));
  });
});
