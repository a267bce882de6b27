/**
 * Deploys and changes a cluster with the playbook in packaging/ansible. Each test continues from the previous one.
 *
 * @module-tag starts-first
 */

import { spawnSync } from 'node:child_process';
import {
  appendFileSync,
  cpSync,
  existsSync,
  globSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { serverAddress } from '../../chaos/network.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { canUseNamespaces, findAnsible, hasTool } from '../../e2e/tools.ts';
import { packagedExecutable } from '../../packaged.ts';
import { AnsibleHosts, CLOSED_SSH_PORT, PLAYBOOK_FOLDER } from './ansible-hosts.ts';

const ansible = findAnsible();
const folder = temporaryFolder();
afterAll(() => folder.remove());

test.runIf(ansible)("the playbook passes ansible-lint's strictest profile", () => {
  // The linter writes a cache beside the files.
  const cwd = join(folder.path, 'lint');
  cpSync(PLAYBOOK_FOLDER, cwd, { recursive: true });
  const env = { PATH: `${ansible}:${process.env.PATH}`, HOME: cwd, LC_ALL: 'C.UTF-8' };
  const { status, output } = spawnSync('ansible-lint', ['--offline', '--strict', '--profile=production'], {
    cwd,
    env,
  });
  expect(status, output.join('')).toBe(0);
});

const NAMES = ['registry1', 'registry2', 'registry3', 'app1', 'gateway1', 'spare'];
const SERVERS = NAMES.slice(0, 3);
const SETTING_SECRET = 'c0ffee00-1111-4222-8333-444455556666';

describe.runIf(
  ansible && ['mmdebstrap', 'systemd-nspawn', 'ssh', 'nft'].every(hasTool) && canUseNamespaces(),
)('the playbook', () => {
  const directory = join(folder.path, 'secrets');
  const example = readFileSync(join(PLAYBOOK_FOLDER, 'inventory.example.yml'), 'utf8');
  const inventory = parse(example.replaceAll(/10\.0\.0\.(\d)/g, (_, n) => serverAddress(n - 1)));
  const { vars, children: groups } = inventory.all;
  let hosts: AnsibleHosts;
  let transcript = '';

  const machine = (name) => hosts.machines[NAMES.indexOf(name)];
  const read = (path) => readFileSync(join(directory, path), 'utf8').trim();
  const cli = (command) =>
    hosts.runAt(
      2,
      'env',
      `CONSUL_HTTP_ADDR=https://${serverAddress(2)}:8501`,
      `CONSUL_CACERT=${directory}/consul-agent-ca.pem`,
      `CONSUL_HTTP_TOKEN_FILE=${directory}/management.token`,
      vars.proconsul_executable,
      ...command.split(' '),
    );
  const cliOn = (name, command) =>
    machine(name).run(`CONSUL_HTTP_TOKEN=${read('management.token')} proconsul ${command}`);
  const voters = async () => (await cli('operator raft list-peers')).match(/^server\d(?=.* true )/gm).sort();
  const setRack = (rack) => Object.assign(vars.proconsul_agent_settings, { node_meta: { rack } });

  /** Each service's latest start, in order, and the time at which the playbook found it healthy. */
  async function services() {
    const found = [];
    for (const name of NAMES)
      for (const unit of ['proconsul', 'proconsul-gateway']) {
        const start = await machine(name).run(
          `systemctl show --value --timestamp=us+utc -p ExecMainStartTimestamp ${unit}`,
        );
        const stamp = await machine(name).run(
          `date +%s%3N -r /etc/proconsul/${unit}.deployed 2>/dev/null || true`,
        );
        const label = unit === 'proconsul' ? name : `${name} gateway`;
        if (start !== '')
          found.push({ label, startedMs: Date.parse(start), healthyMs: Number.parseInt(stamp, 10) });
      }
    return found.sort((a, b) => a.startedMs - b.startedMs);
  }

  function start(flags = []) {
    return hosts.startPlaybook(inventory, ['-vvv', '--diff', ...flags], (text) => {
      transcript += text;
    });
  }

  async function play(flags = [], status = 0) {
    const [beganMs, offset] = [Date.now(), transcript.length];
    const { code } = await start(flags).exited;
    const output = transcript.slice(offset);
    expect(code, output.slice(-6000)).toBe(status);
    const started = (await services()).filter(({ startedMs }) => startedMs >= beganMs);
    return {
      output,
      changed: output.match(/^\w+(?= +: ok=\d+ +changed=[1-9])/gm) ?? [],
      started: started.map(({ label }) => label),
      isSerial: started.slice(1).every(({ startedMs }, i) => started[i].healthyMs < startedMs),
    };
  }

  async function expectFailure(reason, flags = [], started = []) {
    const result = await play(flags, 2);
    expect(result.output.slice(result.output.search(/^fatal: /m))).toContain(reason);
    expect(result.started).toEqual(started);
    return result.output;
  }

  /** Tokens, gossip keys, and the second line of each private key. */
  const secretsIn = (text) => [
    ...new Set(text.match(/\b[\da-f]{8}-[\da-f-]{27}|(?<="encrypt": ")[^"]+|(?<=BEGIN.*KEY-+\n.*\n).+/g)),
  ];
  const secretsOf = (pattern) =>
    secretsIn(
      globSync(pattern, { cwd: directory })
        .filter((path) => statSync(join(directory, path)).isFile())
        .map(read)
        .join('\n'),
    );
  const nodeToken = async (name) =>
    JSON.parse(await machine(name).run('cat /etc/proconsul.d/node.json')).acl.tokens.agent;

  beforeAll(async () => {
    Object.assign(vars, {
      proconsul_executable: await packagedExecutable(),
      proconsul_directory: directory,
      proconsul_application_hosts: true,
      proconsul_agent_settings: { acl: { tokens: { agent_recovery: SETTING_SECRET } } },
      proconsul_gateway_settings: { GATEWAY_DNS_LISTEN: '127.0.0.1:53', GATEWAY_DNS_TOKEN: SETTING_SECRET },
    });
    groups.proconsul_gateways.hosts.registry3 = {};
    // The same address in a form that is valid only for SSH.
    groups.proconsul_servers.hosts.registry2 = {
      ansible_host: `::ffff:${serverAddress(1)}`,
      proconsul_address: '{{ ansible_facts.eth0.ipv4.address }}',
    };
    hosts = new AnsibleHosts(folder.path, ansible, NAMES.length);
    await hosts.boot();
    // The manual requires no HTTPS between servers, or to an application host.
    hosts.drop(1, `ip saddr ${serverAddress(0)} tcp dport 8501`);
    hosts.drop(3, 'iifname eth0 tcp dport 8501');
  });
  afterAll(() => hosts?.[Symbol.asyncDispose]());

  test('--check creates nothing on new hosts', async () => {
    const { changed, started } = await play(['--check']);
    expect(changed).toHaveLength(5);
    expect([started, existsSync(directory), machine('registry1').has('etc/proconsul')]).toEqual([
      [],
      false,
      false,
    ]);
  });

  test('a filtered port stops the first run before it creates anything', async () => {
    const repairs = [
      hosts.drop(0, `ip saddr ${serverAddress(4)} tcp dport 8501`),
      hosts.drop(1, `ip saddr ${serverAddress(3)} tcp dport 8300`, 'reject with icmp type admin-prohibited'),
    ];
    onTestFinished(() => {
      for (const repair of repairs) repair();
    });
    const output = await expectFailure(
      `gateway1 cannot reach ${serverAddress(0)} port 8501 (Connection timed out).`,
    );
    expect(output).toContain(`app1 cannot reach ${serverAddress(1)} port 8300 (No route to host).`);
    expect([existsSync(directory), machine('registry1').has('etc/proconsul')]).toEqual([false, false]);
  });

  test('a server that --limit omits may be unreachable, unless all are', async () => {
    const cutOff = (server) => onTestFinished(hosts.drop(server, `ip saddr ${serverAddress(3)}`));
    const flags = ['--check', '--limit=app1'];
    cutOff(0);
    await play(flags);
    cutOff(1);
    cutOff(2);
    await expectFailure(`, ${serverAddress(1)} port 8301`, flags);
    await play([...flags, '-e', 'proconsul_check_ports=false']);
  });

  test('the first run deploys a secured cluster, in which one server is also a gateway', async () => {
    const { output } = await play();
    expect(output.match(/^\[.*WARNING\].*/gm)).toBeNull();
    expect(await voters()).toEqual(['server1', 'server2', 'server3']);
    await cliOn('gateway1', 'kv put kept yes');
    expect(await cliOn('registry3', 'kv get -http-addr=127.0.0.1:8510 kept')).toBe('yes');
    expect(await machine('app1').run('proconsul kv get kept', 1)).toContain('Permission denied');
    expect(
      await machine('app1').run('systemctl show --value -p User -p ProtectSystem -p UnitFileState proconsul'),
    ).toBe('proconsul\nstrict\nenabled');
  });

  test('a second run changes nothing', async () => {
    expect(await play()).toMatchObject({ changed: [], started: [] });
  });

  test('each host has only its own secrets, which other users cannot read', async () => {
    const all = [...secretsOf('**'), await nodeToken('app1')];
    const own = {
      registry1: secretsOf('server1/*'),
      registry3: secretsOf('server3/*'),
      app1: [...secretsOf('client/key.pem'), JSON.parse(read('client/agent.json')).encrypt, all.at(-1)],
      gateway1: [/^GATEWAY_TOKEN=(.*)/m.exec(read('gateway/gateway.env'))[1]],
    };
    const search = `grep -rashoF ${all.map((each) => `-e ${each}`).join(' ')} /etc /home /root /tmp /var/tmp /var/log | sort -u`;
    for (const [name, secrets] of Object.entries(own)) {
      expect((await machine(name).run(search)).split('\n'), name).toEqual(secrets.sort());
      expect(await machine(name).run(`setpriv --reuid=deploy --regid=deploy --clear-groups ${search}`)).toBe(
        '',
      );
    }
  });

  test('a new setting is shown by --check, follows --limit, and restarts only the agents, in turn', async () => {
    setRack('a');
    const plan = await play(['--check']);
    expect(plan).toMatchObject({ changed: ['app1', ...SERVERS], started: [] });
    expect(plan.output).toContain('Files to install: /etc/proconsul.d/settings.json"');
    expect(await play(['--limit=registry2'])).toMatchObject({ started: ['registry2'] });
    expect(await play()).toMatchObject({ started: ['registry1', 'registry3', 'app1'], isSerial: true });
    await eventuallyHolds(async () =>
      expect((await cli('catalog nodes -detailed')).match(/rack=a/g)).toHaveLength(4),
    );
  });

  test('a new executable rolls through all hosts, also after a run that ended before its first restart', async () => {
    const next = join(folder.path, 'next');
    cpSync(vars.proconsul_executable, next);
    appendFileSync(next, 'next build');
    vars.proconsul_executable = next;
    // Blocks the step that precedes the restart.
    const script = `[ "$1" = daemon-reload ] || exec /usr/bin/systemctl "$@"
      touch /blocked; while [ -e /blocked ]; do sleep 1; done; exit 1`;
    machine('registry1').write('usr/local/sbin/systemctl', `#!/bin/sh\n${script}\n`, 0o755);
    const interrupted = start();
    while (interrupted.isRunning() && !machine('registry1').has('blocked')) {
      const { length } = transcript;
      await eventually(() => transcript.length > length || machine('registry1').has('blocked'));
    }
    await interrupted.stop('SIGINT');
    await machine('registry1').run('rm /usr/local/sbin/systemctl /blocked');

    expect(await play()).toMatchObject({
      started: [...SERVERS, 'app1', 'gateway1 gateway', 'registry3 gateway'],
      isSerial: true,
    });
    for (const { label } of await services()) {
      const [name, ...suffix] = label.split(' ');
      const pid = `$(systemctl show --value -p MainPID ${['proconsul', ...suffix].join('-')})`;
      expect(await machine(name).run(`tail -c 10 /proc/${pid}/exe`)).toBe('next build');
    }
  });

  test('an unreachable server stops the run', async () => {
    const { registry3 } = groups.proconsul_servers.hosts;
    registry3.ansible_port = CLOSED_SSH_PORT;
    const flags = ['-e', JSON.stringify({ proconsul_agent_settings: { log_level: 'debug' } })];
    const { output, started } = await play(flags, 2).finally(() => delete registry3.ansible_port);
    expect(output).toContain('[registry3]: UNREACHABLE');
    expect(started).toEqual([]);
  });

  test('an invalid setting is not installed', async () => {
    await expectFailure('log_levl', [
      '-e',
      JSON.stringify({ proconsul_agent_settings: { log_levl: 'info' } }),
    ]);
    for (const name of SERVERS) await machine(name).run('proconsul validate /etc/proconsul.d');
  });

  test('a script check that the settings do not enable is not installed', async () => {
    const check = { name: 'disk', args: ['/bin/true'], interval: '30s' };
    const settings = JSON.stringify({ proconsul_agent_settings: { check } });
    await expectFailure('Scripts are disabled', ['--limit=registry1', '-e', settings]);
    await machine('registry1').run('grep disk /etc/proconsul.d/settings.json', 1);
  });

  test('the next executable must run, and decides whether a server may stop', async () => {
    const other = join(folder.path, 'other');
    const flags = ['--limit=registry3', '-e', `proconsul_executable=${other} proconsul_retries=1`];
    writeFileSync(other, '#!/bin/sh\necho "cannot $1"; exit 1\n');
    flags.push('-e', `proconsul_cli=${vars.proconsul_executable}`);
    await expectFailure('cannot version', flags);
    writeFileSync(other, '#!/bin/sh\necho "cannot $1"; [ "$1" = version ]\n');
    await expectFailure('upgrade check failed: cannot upgrade', flags);
    expect(await machine('registry3').run('proconsul version')).toContain('Consul');
  });

  test('a run stops at an unhealthy server, stops no second one, and repairs that one first', async () => {
    await play(['--limit=registry1']);
    setRack('b');
    const { registry2 } = groups.proconsul_servers.hosts;
    registry2.proconsul_agent_settings = {
      tls: { defaults: { ca_file: '/etc/other/consul-agent-ca.pem' } },
    };
    await machine('registry2').run(
      'mkdir /etc/other; cd /etc/other; proconsul tls ca create; chown -R proconsul .',
    );
    const impatient = ['-e', 'proconsul_retries=2'];
    // Without the check, only the failure itself keeps the run from the next server.
    const unchecked = ['-e', 'proconsul_upgrade_check=false'];
    await expectFailure('autopilot', ['--limit=!registry1', ...impatient, ...unchecked], ['registry2']);
    await expectFailure('upgrade check failed: Not now', ['--limit=registry1', ...impatient]);
    expect(await cliOn('gateway1', 'kv get kept')).toBe('yes');

    delete registry2.proconsul_agent_settings;
    // The check before a repair must not need the files that the repair restores.
    await machine('registry3').run('rm /etc/proconsul.d/agent.json');
    expect(await play()).toMatchObject({
      started: ['registry2', 'registry1', 'registry3', 'app1'],
      isSerial: true,
    });
  });

  test("a lost directory, another cluster's and an old copy replace no secret", async () => {
    const backup = `${directory}.backup`;
    renameSync(directory, backup);
    await expectFailure('The servers already hold a cluster', ['--limit=app1']);
    expect(existsSync(directory)).toBe(false);

    await cli(`init -out=${directory} ${SERVERS.map((_, i) => `-address=${serverAddress(i)}`).join(' ')}`);
    await expectFailure('The host has another CA', ['--limit=gateway1']);

    cpSync(backup, directory, { recursive: true });
    const config = { ...JSON.parse(read('server2/agent.json')), encrypt: (await cli('keygen')).trim() };
    writeFileSync(join(directory, 'server2/agent.json'), JSON.stringify(config, null, 2));
    await expectFailure('The host has another CA');

    cpSync(backup, directory, { recursive: true });
    expect(await play()).toMatchObject({ changed: [], started: [] });
  });

  test('a new client joins without a restart elsewhere', async () => {
    groups.proconsul_clients.hosts.gateway1 = { proconsul_agent_settings: { ports: { http: 8520 } } };
    groups.proconsul_gateways.hosts.gateway1.proconsul_gateway_settings = {
      ...vars.proconsul_gateway_settings,
      GATEWAY_LISTEN: '127.0.0.1:8500',
    };
    expect(await play()).toMatchObject({ changed: ['gateway1'], started: ['gateway1'] });
    await eventuallyHolds(async () => expect(await cli('catalog nodes')).toContain('gateway1'));
    expect((await cli('acl token list')).match(/agent \w+1$/gm).sort()).toEqual([
      'agent app1',
      'agent gateway1',
    ]);
  });

  test('a new server replaces a lost one, and the others keep their names', async () => {
    await machine('registry1').run('systemctl stop proconsul');
    delete groups.proconsul_servers.hosts.registry1;
    groups.proconsul_servers.hosts.spare = { ansible_host: serverAddress(5) };
    const { started, isSerial } = await play();
    expect([started.slice(0, 3), isSerial]).toEqual([['spare', 'registry2', 'registry3'], true]);
    expect(await voters()).toEqual(['server2', 'server3', 'server4']);
    expect(await machine('gateway1').run('grep NODES= /etc/proconsul.d/gateway.env')).toContain(
      serverAddress(5),
    );
    expect(await cliOn('gateway1', 'kv get kept')).toBe('yes');
  });

  test('no run has printed a secret with -vvv and --diff, or logged one on a host', async () => {
    const secrets = [...secretsOf('**'), await nodeToken('app1'), SETTING_SECRET];
    // Four tokens, the gossip key, six private keys and the two above.
    expect(secrets).toHaveLength(13);
    expect(secrets.filter((secret) => transcript.includes(secret))).toEqual([]);
    for (const name of NAMES)
      await machine(name).run(
        `journalctl --all -o verbose >/run/log.txt; grep -F -e ${secrets.join(' -e ')} /run/log.txt`,
        1,
      );
  });

  test('a sole server with the default settings starts, restarts and takes renewed certificates', async () => {
    for (const name of NAMES) await machine(name).run("systemctl stop 'proconsul*'");
    await machine('registry3').run('rm -r /etc/proconsul* /var/lib/proconsul');
    rmSync(directory, { recursive: true });
    inventory.all = {
      vars: { proconsul_executable: vars.proconsul_executable, proconsul_directory: directory },
      children: { proconsul_servers: { hosts: { [serverAddress(2)]: {} } } },
    };
    await play();
    await cli(`tls renew -days=2000 -dir=${directory}`);
    expect(await play(['-e', 'proconsul_replace_secrets=true'])).toMatchObject({ started: ['registry3'] });
    expect(await machine('registry3').run('cat /etc/proconsul/server1/cert.pem')).toBe(
      read('server1/cert.pem'),
    );
    expect(await voters()).toEqual(['server1']);
  });
});
