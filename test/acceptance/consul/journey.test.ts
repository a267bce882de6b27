/**
 * Follows docs/gateway/consul.md and then docs/guides/moving-from-consul.md, with default-deny ACLs and mutual TLS, while an
 * application and Prometheus use the gateway.
 *
 * @module-tag starts-first
 */

import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFailed, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Network, serverAddress } from '../../chaos/network.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findConsul, findPrometheusWithHttp, hasTool } from '../../e2e/tools.ts';
import { installPrograms } from './migration-programs.ts';

const [consul, prometheus] = [findConsul(), findPrometheusWithHttp()];
const canRun = consul && prometheus && canUseNamespaces() && ['curl', 'dig', 'jq'].every(hasTool);

const GUIDE = 'guides/moving-from-consul.md';
const [createToken, startGateway, , tryIt, dig] = documentedCommands('gateway/consul.md');
const [init, server] = documentedCommands(GUIDE, '1. Start the new servers');
const [setting, preview, mirror] = documentedCommands(GUIDE, '2. Start the importer');
const [move, newGateway] = documentedCommands(GUIDE, '3. Move the machines');
const [moveKeys] = documentedCommands(GUIDE, '4. Move the keys and locks');
const [finish] = documentedCommands(GUIDE, '5. Finish');
const [switchGateway, moveInstance] = documentedCommands(
  GUIDE,
  'Moving a gateway that is in front of Consul',
);

const HOSTS = ['old', 'm1', 'm2', 'new'];
const [OLD, M1, M2, NEW] = HOSTS.map((_, i) => serverAddress(i));
const TOKEN = '11111111-1111-1111-1111-111111111111';
const POLL_MS = 500;
/** From the gateway's restart, which takes seconds on a busy machine. */
const REGAIN_MS = 20_000;
const IN_CONSUL = `export CONSUL_HTTP_ADDR=https://${OLD}:8501 CONSUL_HTTP_TOKEN=${TOKEN} CONSUL_CACERT=tls/ca.pem \\
  CONSUL_CLIENT_CERT=tls/client.pem CONSUL_CLIENT_KEY=tls/client-key.pem`;
/** The guide adds these flags for a Consul that requires client certificates. */
const MIGRATING = setting.replace(
  '"$@"',
  '-old-client-cert=tls/client.pem -old-client-key=tls/client-key.pem "$@"',
);
const API = `API=http://127.0.0.1:8510/v1 AUTH="X-Consul-Token: ${TOKEN}"`;
const TLS = '-nodes-ca=tls/ca.pem -nodes-tls-names=server.dc1.consul,client.dc1.consul';
const CERTIFICATE = '-nodes-cert=tls/client.pem -nodes-key=tls/client-key.pem';

describe.runIf(canRun)('a reader of both guides', () => {
  const folder = temporaryFolder();
  const at = (...names) => join(folder.path, ...names);
  const said = [];
  let network: Network;

  function start(host, commands, onOutput?) {
    const script = commands
      .replace(' -address=10.0.1.2 -address=10.0.1.3', '')
      .replace(',https://10.0.1.2:8501,https://10.0.1.3:8501', '')
      .replaceAll('10.0.1.1', NEW)
      .replace(/10\.0\.0\.([123])\b/g, (_, n) => [OLD, M1, M2][n - 1])
      .replaceAll('/etc/proconsul', at('init'));
    const namespace = host === 'hub' ? network.hub : network.namespaceOf(HOSTS.indexOf(host));
    return startProcess({
      name: host,
      wrapper: ['ip', 'netns', 'exec', namespace],
      program: 'bash',
      args: ['-ec', `cd ${folder.path}\n${script}`],
      env: { PATH: `${at('bin')}:${process.env.PATH}`, HOST: at(host) },
      onOutput,
    });
  }
  async function run(host, commands) {
    const shell = start(host, commands);
    expect((await shell.exited).code, `${commands}\n${shell.output()}`).toBe(0);
    return shell.output();
  }
  const migrating = (commands, host = 'hub') => run(host, `${MIGRATING}\n${commands}`);
  const curl = (path, body?, { host = 'hub', port = 8510, flags = '-f' } = {}) =>
    run(
      host,
      `curl -sS ${flags} -H "X-Consul-Token: ${TOKEN}" 'http://127.0.0.1:${port}/v1/${path}' ${body ? `-X PUT -d '${JSON.stringify(body)}'` : ''}`,
    );
  const nodesOf = async (service, port = 8510) =>
    JSON.parse(await curl(`catalog/service/${service}`, undefined, { port }))
      .map(({ Node }) => Node)
      .sort();
  const log = (name) => (existsSync(at(name)) ? readFileSync(at(name), 'utf8') : '');
  const logs = (name, text) => eventually(() => log(name).includes(text), `"${text}" in ${name}`);
  const count = (word) => said.filter((line) => line.startsWith(word)).length;
  async function says(times, ...words) {
    const before = words.map(count);
    await eventually(() => words.every((word, i) => count(word) >= before[i] + times), words.join());
    expect(said.filter((line) => line.startsWith('lost'))).toEqual([]);
  }
  /** The clients of the gateway that the guide restarts. */
  const failures = () => said.filter((line) => /^failed (heartbeat|lookup|holder|rival)/.test(line));
  const works = () => says(6, 'beat', 'found', 'holding', 'refused rival', 'target');

  beforeAll(async () => {
    network = Network.create(HOSTS.length);
    installPrograms(folder.path, consul);
    writeFileSync(at('old.token'), TOKEN);
    await run(
      'hub',
      `consul tls ca create; consul tls cert create -server -additional-ipaddress=${OLD}; consul tls cert create -client
      mkdir tls; cp consul-agent-ca.pem tls/ca.pem
      cp dc1-client-consul-0.pem tls/client.pem; cp dc1-client-consul-0-key.pem tls/client-key.pem`,
    );
    for (const [i, name] of HOSTS.slice(0, 3).entries()) {
      const role = name === 'old' ? 'server' : 'client';
      const settings = {
        node_name: name === 'old' ? 'server1' : name,
        data_dir: at(name, 'consul'),
        bind_addr: serverAddress(i),
        addresses: { https: serverAddress(i) },
        ports: { https: 8501 },
        primary_datacenter: 'dc1',
        disable_update_check: true,
        encrypt: Buffer.alloc(32, 7).toString('base64'),
        ca_file: at('consul-agent-ca.pem'),
        cert_file: at(`dc1-${role}-consul-0.pem`),
        key_file: at(`dc1-${role}-consul-0-key.pem`),
        verify_incoming: true,
        verify_outgoing: true,
        verify_server_hostname: true,
        acl: {
          enabled: true,
          default_policy: 'deny',
          tokens: { agent: TOKEN, ...(i === 0 && { master: TOKEN }) },
        },
        ...(i === 0 ? { server: true, bootstrap: true } : { retry_join: [OLD], retry_interval: '1s' }),
      };
      mkdirSync(at(name, 'consul.d'), { recursive: true });
      writeFileSync(at(name, 'consul.d/agent.json'), JSON.stringify(settings));
      await run(name, 'systemctl enable --now consul');
    }
    // Consul 1.8's agents accept new tokens only after leaving legacy ACL mode.
    for (const host of HOSTS.slice(0, 3))
      await eventually(() => curl('acl/token/self', undefined, { host, port: 8500 }), host, POLL_MS);
  });
  afterAll(() => {
    network?.[Symbol.dispose]();
    folder.remove();
  });

  test('leaves Consul without losing an instance, keeping a dead one or doubling a lock', async () => {
    onTestFailed(() => {
      for (const name of ['gateway.log', 'mixed.log', 'bare.log', ...HOSTS.map((host) => `${host}/log`)])
        process.stderr.write(`${name}\n${log(name).slice(-2000)}\n`);
      process.stderr.write(`observer\n${[...new Set(said)].join('\n')}\n`);
    });
    await run('hub', `${IN_CONSUL}\n${createToken}${startGateway}echo $! >gateway.pid\n${tryIt}`);
    await eventually(async () => (await run('hub', dig)).includes('10.0.0.5'), 'DNS', POLL_MS);
    const discovery = {
      url: 'http://127.0.0.1:8510/v1/prometheus/sd?service=app',
      refresh_interval: '1s',
      authorization: { credentials: TOKEN },
    };
    const scrape_configs = [{ job_name: 'app', http_sd_configs: [discovery] }];
    writeFileSync(at('prometheus.yml'), JSON.stringify({ scrape_configs }));
    start('hub', `exec ${prometheus} --config.file=prometheus.yml --web.listen-address=127.0.0.1:9090`);
    let partial = '';
    start('hub', `exec ${process.execPath} ${import.meta.dirname}/journey-observer.ts ${TOKEN}`, (text) => {
      const lines = (partial + text).split('\n');
      partial = lines.pop();
      said.push(...lines);
    });
    // Servers never move, so these are left behind.
    const stays = (Name) => ({ ID: `${Name}-1`, Name, Address: '10.0.0.7', Port: 1 });
    for (const name of ['db', 'job', 'mail'])
      await curl('agent/service/register', stays(name), { host: 'old', port: 8500 });
    await curl('catalog/register', { Node: 'external', Address: '10.0.0.8', Service: { Service: 'saas' } });

    // This gateway lists both clusters, and is never restarted.
    start(
      'hub',
      `exec proconsul-gateway -config-file=gateway.env -nodes=https://${OLD}:8501,https://${NEW}:8501 ${TLS} ${CERTIFICATE} -listen=127.0.0.1:8520 -processes=1 >mixed.log 2>&1`,
    );
    await logs('mixed.log', 'Consul agents');

    await run('hub', init);
    start('new', `mkdir -p $HOST; ${server.trim()} >$HOST/log 2>&1`);
    await eventually(() => migrating('proconsul acl token read -self'), 'the new server', POLL_MS);
    await migrating(preview);
    const importer = start('hub', `${MIGRATING}\n${mirror}`);
    await eventually(() => importer.output().includes('Mirroring.') || !importer.isRunning(), 'the importer');
    expect(importer.output()).toContain('Mirroring.');
    await works();

    // A listed client moves, with the observer's instance.
    const [first] = await nodesOf('app');
    const second = first === 'm1' ? 'm2' : 'm1';
    await migrating(move, first);
    await logs('gateway.log', 'dropping an agent that belongs to Proconsul');
    await works();

    start(
      'hub',
      `exec proconsul-gateway -config-file=init/gateway/gateway.env -listen=127.0.0.1:8530 -processes=1 >bare.log 2>&1`,
    );
    start('hub', `${newGateway.trim()} -processes=1 >new-gateway.log 2>&1`);
    await eventually(
      () => curl('agent/check/pass/service:app-1', {}, { port: 8500 }),
      'a heartbeat',
      POLL_MS,
    );
    await eventually(
      async () => {
        await curl('agent/services', undefined, { port: 8530, flags: `-H "X-Proconsul-Node: ${first}"` });
        return log('bare.log').includes('cannot reach an agent');
      },
      'a failed request',
      POLL_MS,
    );
    await logs('bare.log', "refuses this gateway's client certificate");
    await logs('mixed.log', 'dropping an agent that belongs to Proconsul');

    await says(2, 'refused mixed', 'failed moved: Error: PUT http://127.0.0.1:8500/v1/kv/app/lock');

    // Sessions do not move, so the key does not while it is locked.
    expect(await migrating(`${moveKeys.trim()} || true`)).toMatch(/Cannot move .*app\/lock/);
    await works();
    expect([count('acquired holder'), failures()]).toEqual([1, []]);
    writeFileSync(at('stop-holders'), '');
    await says(1, 'stopped holder', 'stopped rival', 'stopped mixed');
    await migrating(moveKeys);
    // Programs that start again too early still reach Consul, where the lock is guarded.
    rmSync(at('stop-holders'));
    const winsInConsul = () => ['holder', 'rival', 'mixed'].map((name) => count(`acquired ${name}`));
    const wins = winsInConsul();
    await says(4, 'acquired moved', 'refused holder', 'refused rival', 'refused mixed');
    expect([winsInConsul(), failures()]).toEqual([wins, []]);
    await run(
      'hub',
      `pid=$(cat gateway.pid); kill $pid; while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.1; done`,
    );
    const restartMs = performance.now();
    const switched = run('hub', `${API}\n${switchGateway}${moveInstance}`);
    await eventually(() => count('acquired holder') === 2, 'the holder to regain the lock');
    expect(performance.now() - restartMs).toBeLessThan(REGAIN_MS);
    await switched;
    await works();
    const duringRestart = failures();
    expect(duringRestart.filter((line) => !line.includes('fetch failed'))).toEqual([]);
    await curl('agent/service/deregister/app-1', {}, { port: 8511 });
    await migrating(move, second);

    const finished = await migrating(finish);
    expect(finished.match(/^Left behind: .*/gm)).toEqual(
      ['db', 'job', 'mail'].map((name) => `Left behind: "${name}-1" on server1-consul`),
    );
    expect(finished).not.toMatch(/You can stop|Only in Consul/);
    const doctor = () => migrating('proconsul doctor || true');
    expect((await doctor()).match(/^Warning: left-in-consul/gm)).toHaveLength(3);
    expect(log('mixed.log')).not.toContain('changing over');
    await run('old', 'systemctl disable --now consul');
    await logs('mixed.log', 'changing over to Proconsul, because no Consul agent responds');
    await eventually(() => curl('kv/after', {}, { port: 8520 }), 'a write', POLL_MS);

    const elsewhere = await curl('agent/service/register', { ...stays('db'), Port: 2 }, { flags: '-fi' });
    expect(elsewhere).toMatch(/^X-Proconsul-Warning: .*left 1 copy/im);
    await curl('agent/service/deregister/db-1', {});
    expect(await nodesOf('db')).toEqual(['server1-consul']);
    await curl('agent/service/register', stays('db'));
    expect(await nodesOf('db')).toEqual([expect.stringMatching(/^m[12]$/)]);
    await curl('agent/service/deregister/job-1', {});
    await migrating(/^ +(proconsul .*mail-1)$/m.exec(finished)[1]);
    expect([await nodesOf('job'), await nodesOf('mail')]).toEqual([[], []]);
    expect(await doctor()).not.toContain('left-in-consul');

    await curl('agent/service/deregister/saas', {}, { flags: '' });
    expect(await nodesOf('saas')).toEqual(['external']);
    expect(await nodesOf('app')).toEqual([first]);
    await curl('agent/check/pass/service:web-1', {});
    await curl('agent/service/deregister/web-1', {});
    await eventually(async () => (await nodesOf('web')).length === 0, 'no instance of web', POLL_MS);
    await works();
    await eventually(
      async () => /^Warning: agent-never-reached: .*refuses its client certificate/m.test(await doctor()),
      'doctor to report the gateway without a certificate',
      4 * POLL_MS,
    );
    await says(2, 'refused mixed', 'refused moved');
    expect([count('acquired holder'), failures()]).toEqual([2, duringRestart]);
  });
});
