/** The scenario of packages.test.ts in which a machine moves from Consul and back under systemd. */

import { readFileSync } from 'node:fs';
import { expect, onTestFailed } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request, requestJson } from '../../../shared/testing/request.ts';
import { documentedPage } from '../../e2e/documented-commands.ts';
import type { SystemdMachine } from './systemd-machine.ts';

const APP_TOKEN = '22222222-2222-2222-2222-222222222222';
const FAILING = { TCP: '127.0.0.1:1', Interval: '1s' };
/** The manual's commands that let Proconsul read Consul's key. */
const [, SHARE_KEY = ''] = /`(usermod [^`]+)`/.exec(documentedPage('guides/moving-from-consul.md')) ?? [];

const unit = (
  dependencies: string,
  service = 'ExecStart=/bin/sleep infinity',
  wantedBy = 'multi-user.target',
) => `[Unit]\n${dependencies}\n[Service]\n${service}\n[Install]\nWantedBy=${wantedBy}\n`;

/** @param machine has Proconsul's package, and has not booted */
export async function moveThereAndBack(machine: SystemdMachine, consul: string): Promise<void> {
  const topology = { servers: 1, hasGateway: false, isSecured: true };
  await using ours = await startCluster(topology);
  const newServer = await ours.leader();
  // Both clusters have the same CA, as after `init -ca`.
  const { tls } = JSON.parse(ours.readInitFile('server1/agent.json'));
  const settings = { ...tls.defaults, primary_datacenter: 'dc1', node_name: 'server1' };
  await using theirs = await startCluster({ ...topology, consul, settings });
  const oldServer = await theirs.leader();
  const Rules = ['node', 'service'].map((kind) => `${kind}_prefix "" { policy = "write" }`).join(' ');
  await eventually(() => theirs.call(oldServer, 'acl/policy', { Name: 'app', Rules }));
  await theirs.call(oldServer, 'acl/token', { SecretID: APP_TOKEN, Policies: [{ Name: 'app' }] });
  const importer = startProcess({
    name: 'importer',
    args: [AGENT_PROGRAM, 'import', '-mirror', '-apply', `-old-token=${theirs.token}`, oldServer.url],
    env: { CONSUL_HTTP_ADDR: newServer.url, CONSUL_HTTP_TOKEN: ours.token },
  });
  await using _ = { [Symbol.asyncDispose]: () => importer.stop('SIGKILL') };
  onTestFailed(() => void process.stderr.write(`== Log of the importer\n${importer.output()}\n`));

  const ports = (await freePorts(1))(0);
  const agent = <T>(path: string, body?: object, token = theirs.token) =>
    requestJson<T>(`http://127.0.0.1:${ports.http}/v1/agent/${path}`, { body, token });
  const register = (body: object) => agent('service/register', body, APP_TOKEN);
  /** The agent can resolve a token only once a server has found it. */
  const joinConsul = async () => {
    await eventually(() => theirs.call(oldServer, `agent/join/127.0.0.1:${ports.serfLan}`, {}));
    await eventually(() => agent(`join/${oldServer.gossipAddress}`, {}));
  };

  machine.write('/usr/bin/consul', readFileSync(consul), 0o755);
  for (const name of ['ca', 'cert', 'key'])
    machine.write(`/etc/consul.d/${name}.pem`, ours.readInitFile(`client/${name}.pem`), 0o600);
  const consulConfig = {
    ...{ ca_file: 'ca.pem', cert_file: 'cert.pem', key_file: 'key.pem', verify_outgoing: true },
    encrypt: oldServer.settings.encrypt,
    primary_datacenter: 'dc1',
    disable_update_check: true,
    log_level: 'err',
    acl: { enabled: true, default_policy: 'deny', tokens: { default: APP_TOKEN } },
    service: { name: 'web', check: { tcp: newServer.rpcAddress, interval: '1s' } },
  };
  machine.write('/etc/consul.d/consul.json', JSON.stringify(consulConfig));
  const { encrypt } = newServer.settings;
  machine.write('/root/join.json', JSON.stringify({ encrypt, retry_join: [newServer.gossipAddress] }));
  const flags = [
    ...[
      '-node=m1',
      '-config-dir=.',
      '-data-dir=/var/lib/consul',
      ...portFlags(ports),
      '-disable-host-node-id=false',
    ],
    ...[
      '-recursor=127.0.0.1:1',
      `-node-meta=rack:\${RACK}`,
      '-alt-domain=corp.internal',
      '-hcl=check_output_max_size=99',
    ],
  ];
  machine.write('/etc/default/consul', '# OLD=1\nPGUSER=app\n');
  const environment = `Environment="PGOPTIONS=-c work_mem=1MB" RACK=r3 GOMAXPROCS=2
EnvironmentFile=/etc/default/consul
EnvironmentFile=-/etc/default/missing`;
  const after = 'After=consul.service';
  const units = {
    // Without `retry_join`, this unit is ready only after a request to join.
    consul: unit(
      '',
      `Type=notify\nUser=consul\nWorkingDirectory=/etc/consul.d\nRestart=on-failure\n${environment}\nExecStart=/usr/bin/consul agent ${flags.join(' ')}`,
    ),
    requiring: unit(`Requires=consul.service\n${after}`),
    bound: unit(`BindsTo=consul.service\n${after}`),
    indirect: unit('Requires=bound.service\nAfter=bound.service'),
    attached: unit(after, undefined, 'consul.service'),
    // Fails with its connection to the agent, and each restart wants Consul.
    crashing: unit(
      `Wants=consul.service\n${after}`,
      `Restart=always\nExecStart=/bin/bash -c 'cat </dev/tcp/127.0.0.1/${ports.http}; exit 1'`,
    ),
  };
  for (const [name, text] of Object.entries(units))
    machine.write(`/etc/systemd/system/${name}.service`, text);
  machine.write(
    '/etc/systemd/system/proconsul.service.d/gate.conf',
    "[Service]\nExecStartPre=/bin/sh -c 'while [ -e /gate ]; do sleep 0.2; done'\n",
  );
  const dependents = Object.keys(units).slice(1);
  await machine.boot();
  await machine.run(`
    useradd --system consul
    install -d -o consul -g consul -m 700 /var/lib/consul
    chown -R consul: /etc/consul.d
    chmod 750 /etc/consul.d
    systemctl enable --now --no-block ${Object.keys(units).join(' ')}`);

  const passingOn = async (cluster: LocalCluster, service: string) =>
    (
      await cluster.call<{ Node: { Node: string } }[]>(
        cluster === ours ? newServer : oldServer,
        `health/service/${service}?passing`,
      )
    ).map(({ Node }) => Node.Node);
  /** Only this program runs, its services are healthy in both clusters, and every dependent unit is active. */
  const expectOn = (program: string) =>
    eventuallyHolds(async () => {
      for (const cluster of [theirs, ours])
        for (const service of ['web', 'beating']) expect(await passingOn(cluster, service)).toEqual(['m1']);
      expect(await machine.run("readlink /proc/[0-9]*/exe | grep -o '[a-z]*consul$'")).toBe(program);
      await machine.run(`for unit in ${dependents.join(' ')}; do systemctl is-active $unit; done`);
    });
  const startOf = (name: string) => machine.run(`systemctl show --value --property=InvocationID ${name}`);
  const move = (more = '') =>
    `proconsul move -http-addr=${newServer.url} -token=${ours.token} -old-token=${theirs.token} -agent-addr=127.0.0.1:${ports.http} -join=/root/join.json ${more} ${oldServer.url}`;
  const drop = '-drop=disable_host_node_id';
  /** Kills the script's process at this output. Proconsul cannot start before that. */
  async function killedAt(text: string, script: string): Promise<void> {
    const shell = machine.start(`touch /gate; echo $$ >/pid; exec ${script}`);
    await eventually(() => shell.output().includes(text) || !shell.isRunning());
    expect(shell.output()).toContain(text);
    await machine.run('kill -9 $(cat /pid)');
    await shell.exited;
  }

  try {
    await joinConsul();
    await eventually(() => register({ Name: 'beating', Check: { TTL: '1h', Status: 'passing' } }));
    await register({ Name: 'dead', Check: FAILING });
    await expectOn('consul');
    await using deadServices = watchPassing([theirs, ours], ['dead', 'late']);
    const firstStart = await startOf('requiring');

    machine.write('/etc/consul.d/unloaded.hcl', 'domain = "other"');
    expect((await machine.run(move('-check'), 1)).split('\n')).toEqual([
      'm1 cannot move:',
      `  configuration: domain is "consul.", but "other." in Consul's configuration: make them equal, or pass -drop=domain`,
      expect.stringMatching(
        /^ {2}configuration: disable_host_node_id has no effect .* -drop=disable_host_node_id$/,
      ),
      '  configuration: environment of consul.service has PGOPTIONS, PGUSER: set them with `systemctl edit proconsul.service`, or pass -drop=environment',
      ...['ca', 'cert', 'key'].map(
        (name) => `  files: the user proconsul cannot read /etc/consul.d/${name}.pem`,
      ),
    ]);
    machine.write('/etc/systemd/system/proconsul.service.d/override.conf', `[Service]\n${environment}\n`);
    await machine.run(`rm /etc/consul.d/unloaded.hcl; systemctl daemon-reload; ${SHARE_KEY}`);
    expect(await machine.run(move(`-check ${drop}`))).toContain(
      dependents
        .map((name) => `${name}.service`)
        .sort()
        .join(', '),
    );

    // The death of `script` hangs up its terminal, as a dropped SSH connection does.
    await killedAt('Stopping Consul', `script --quiet --command '${move(`${drop} -timeout=1h`)}' /dev/null`);
    await eventually(() => !machine.has('/etc/proconsul.d/move/progress.json'), 'the rollback');
    await expectOn('consul');

    await machine.run(`${move(`${drop} -stop-consul='kill -9 $PPID'`)} || true`);
    expect(await machine.run(move(drop), 1)).toContain('m1 is still in Consul');
    await expectOn('consul');
    expect(await machine.run('ls -A /var/lib/proconsul /etc/proconsul.d | xargs')).toBe(
      '/etc/proconsul.d: move /var/lib/proconsul:',
    );

    await killedAt('Starting Proconsul', move(drop));
    expect(await machine.run(`rm /gate; ${move(drop)}`)).toContain('m1 has moved to Proconsul');
    await expectOn('proconsul');
    expect(await startOf('requiring')).toBe(firstStart);
    const carried = {
      DNSRecursors: ['127.0.0.1:1'],
      NodeMeta: { rack: 'r3' },
      DNSAltDomain: 'corp.internal.',
      CheckOutputMaxSize: 99,
    };
    expect(await agent('self')).toMatchObject({ DebugConfig: carried });

    machine.write(
      '/etc/systemd/system/newer.service',
      unit('Requires=proconsul.service\nAfter=proconsul.service'),
    );
    dependents.push('newer');
    await machine.run('systemctl enable newer');
    await agent('check/pass/service:beating', {});
    machine.write('/etc/proconsul.d/keys.json', JSON.stringify({ extended_meta_keys: true }));
    await machine.reboot();
    await expectOn('proconsul');

    await register({ Name: 'late', Check: FAILING });
    await register({
      Name: 'modern',
      Ports: [{ Name: 'http', Port: 80, Default: true }],
      Meta: { 'a.b': 'c' },
    });
    await agent('service/maintenance/modern?enable=true&for=1h', {});
    const added = {
      check: { id: 'disk', name: 'disk', ttl: '1h' },
      discard_check_output: true,
      watches: [{ type: 'nodes', args: ['/bin/true'] }],
    };
    machine.write('/etc/proconsul.d/added.json', JSON.stringify(added));
    await agent('reload', {});
    const refusal = await machine.run(move('-back'), 1);
    for (const reason of [
      'discard_check_output is true, but false',
      "watches differs in Consul's configuration",
      "the check disk is neither in Consul's configuration nor",
      'the service modern: Ports needs Consul 1.22',
      'the service modern: Consul cannot store the Meta key a.b',
      'the check _service_maintenance:modern: Consul would not end the maintenance',
    ])
      expect(refusal).toContain(reason);
    await machine.run('rm /etc/proconsul.d/added.json /etc/proconsul.d/keys.json');
    await agent('reload', {});
    await agent('service/deregister/modern', {});
    expect(await machine.run(move('-back'))).toContain('m1 has moved to Consul');
    await expectOn('consul');
    expect(await agent('checks')).toMatchObject({ 'service:late': { Status: 'critical' } });

    await machine.reboot();
    await joinConsul();
    await expectOn('consul');
    await machine.run(move(drop));
    await expectOn('proconsul');
    expect(deadServices.sightings).toEqual([]);
  } catch (error) {
    process.stderr.write(
      `== Journal\n${await machine.run('journalctl --lines=80 --no-pager').catch(String)}\n`,
    );
    throw error;
  }
}

/** Follows the services with blocking queries, and collects each instance that is ever passing. */
function watchPassing(clusters: readonly LocalCluster[], services: readonly string[]) {
  const sightings: string[] = [];
  const end = new AbortController();
  const { signal } = end;
  async function follow(cluster: LocalCluster, service: string): Promise<void> {
    const [{ url }, token] = [await cluster.leader(), cluster.token];
    for (let index = '0'; !signal.aborted;) {
      const path = `${url}/v1/health/service/${service}?passing&wait=1m&index=${index}`;
      const { headers, status, text } = await request(path, { token, signal });
      if (status !== 200) throw new Error(`${path}: ${status} ${text}`);
      if (JSON.parse(text).length > 0) sightings.push(`${path}: ${text}`);
      index = String(headers.get('X-Consul-Index'));
    }
  }
  const followers = clusters.flatMap((cluster) =>
    services.map((service) => follow(cluster, service).catch((error) => sightings.push(String(error)))),
  );
  return {
    sightings,
    async [Symbol.asyncDispose]() {
      end.abort();
      await Promise.all(followers);
    },
  };
}
