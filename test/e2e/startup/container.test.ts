/** Tests the image's entrypoint, init and health check scripts without Docker. */

import { spawn, spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { parse } from 'yaml';
import { withEnvFile } from '../../../gateway/adapters/node/env-file.ts';
import { AGENT_PROGRAM, fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import { createCaCertificate, createLeaf } from '../../../node/tls/certificate.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../agent-process.ts';

const ROOT = join(import.meta.dirname, '../../..');
const SCRIPTS = join(ROOT, 'docker');
const folder = temporaryFolder();
afterAll(() => folder.remove());

const [programs, data, config] = ['bin', 'data', 'config'].map((name) => {
  const path = join(folder.path, name);
  mkdirSync(path);
  return path;
}) as [string, string, string];
symlinkSync(process.execPath, join(programs, 'node'));
writeFileSync(join(programs, 'consul'), `#!/bin/sh\nexec node ${AGENT_PROGRAM} "$@"\n`, { mode: 0o755 });
symlinkSync('consul', join(programs, 'proconsul'));
const PATH = `${programs}:${SCRIPTS}:${process.env.PATH}`;

test.skipIf(process.platform !== 'linux')(
  "configures an agent from the container's environment variables",
  async () => {
    const ports = (await freePorts(1))(0);
    const env = {
      PATH,
      CONSUL_DATA_DIR: data,
      CONSUL_CONFIG_DIR: config,
      CONSUL_BIND_INTERFACE: 'lo',
      CONSUL_CLIENT_INTERFACE: 'lo',
      CONSUL_LOCAL_CONFIG: '{"datacenter": "box", "server": true}',
    };
    const flags = portFlags(ports).filter((flag) => !flag.startsWith('-bind'));
    const agent = spawn(join(SCRIPTS, 'entrypoint'), ['agent', ...flags, '-bootstrap-expect=1'], {
      env,
      stdio: 'ignore',
    });
    const healthy = (port: number) =>
      spawnSync(join(SCRIPTS, 'healthy'), { env: { PATH, CONSUL_HTTP_ADDR: `127.0.0.1:${port}` } }).status;
    try {
      await eventually(() => healthy(ports.http) === 0, 'health');
      expect(await fetchJson(`http://127.0.0.1:${ports.http}/v1/agent/self`)).toMatchObject({
        Config: { Datacenter: 'box', Server: true },
        DebugConfig: { BindAddr: '127.0.0.1', DataDir: data },
      });
      expect(healthy(ports.dns)).not.toBe(0);
    } finally {
      const ended = once(agent, 'exit');
      agent.kill('SIGKILL');
      await ended;
    }
    expect(healthy(ports.http)).not.toBe(0);
  },
);

test('runs other commands and rejects an unknown interface', () => {
  const run = (env: NodeJS.ProcessEnv, ...args: string[]) =>
    spawnSync(join(SCRIPTS, 'entrypoint'), args, { env: { PATH, ...env }, encoding: 'utf8' });
  expect(run({}, 'keygen').stdout).toMatch(/^[\w+/]{43}=\n$/);
  expect(run({}, 'sh', '-c', 'echo $0')).toMatchObject({ stdout: 'sh\n', status: 0 });
  expect(run({ CONSUL_BIND_INTERFACE: 'eth99' }, 'agent')).toMatchObject({
    status: 1,
    stderr: "Could not find IP for interface 'eth99', exiting\n",
  });
});

interface Service {
  readonly image: string;
  readonly command?: string[];
  readonly depends_on?: string[] | Record<string, unknown>;
  readonly environment?: Record<string, string>;
  readonly ports?: string[];
  readonly volumes?: string[];
}
const compose: { services: Record<string, Service>; volumes: object } = parse(
  readFileSync(join(ROOT, 'docker-compose.yml'), 'utf8'),
  { merge: true },
);
const services = Object.entries(compose.services);

test('ports are published on loopback by default, and images are pinned by digest', () => {
  const ports = services
    .flatMap(([, { ports = [] }]) => ports)
    .map((port) => port.replace(/\$\{\w+:-(.*?)\}/, '$1'));
  expect(ports).toContain('127.0.0.1:8500:8500');
  expect(ports.filter((port) => !port.startsWith('127.0.0.1:'))).toEqual([]);
  const dockerfile = readFileSync(join(ROOT, 'Dockerfile'), 'utf8');
  const images = [/^ARG BASE_IMAGE=(.*)$/m.exec(dockerfile)?.[1], ...services.map(([, { image }]) => image)];
  expect(images.filter((image) => !/@sha256:[0-9a-f]{64}$/.test(image ?? ''))).toEqual(
    images.filter((image) => image === 'proconsul:local'),
  );
  expect(dockerfile).toMatch(/^CMD \["agent", "-dev"\]$/m);
});

test('.env.example lists every variable with its default', () => {
  const read = (file) => readFileSync(join(ROOT, file), 'utf8');
  const used = [...read('docker-compose.yml').matchAll(/\$\{(\w+):-(.*?)\}/g)].map(
    ([, name, value]) => `#${name}=${value}`,
  );
  expect(new Set(read('.env.example').match(/^#?\w+=.*/gm))).toEqual(
    new Set([...used, '#COMPOSE_PROFILES=']),
  );
});

test('the file suits podman-compose 1.5, which leaves alternative values unexpanded, and SELinux', () => {
  expect(JSON.stringify(compose)).not.toMatch(/\$\{\w+:?\+/);
  const bindMounts = ({ volumes = [] }: Service) => volumes.filter((volume) => volume.startsWith('.'));
  for (const mount of Object.values(compose.services).flatMap(bindMounts)) expect(mount).toMatch(/:ro,z$/);
  expect(bindMounts(compose.services['monitoring-token'])).toEqual(bindMounts(compose.services.prometheus));
});

test('a container that exits depends on no running one, which Podman cannot resolve', () => {
  const jobs = services.filter(([, service]) => !('restart' in service));
  const needed = jobs.flatMap(([, { depends_on = [] }]) =>
    Array.isArray(depends_on) ? depends_on : Object.keys(depends_on),
  );
  expect(jobs.map(([name]) => name)).toEqual(expect.arrayContaining(needed));
});

test('CI builds the Prometheus release that Compose runs', () => {
  const [, major, minor, patch] = /:v(\d)\.(\d+)\.(\d+)@/.exec(compose.services.prometheus.image);
  expect(readFileSync(join(ROOT, '.ci/install'), 'utf8')).toContain(
    ` v0.${major}${minor.padStart(2, '0')}.${patch} `,
  );
});

function runInitContainer(
  cwd: string,
  env: NodeJS.ProcessEnv = {},
  command = compose.services.init?.command ?? [],
  input = '',
) {
  mkdirSync(cwd, { recursive: true });
  return spawnSync(join(SCRIPTS, 'entrypoint'), command, {
    cwd,
    input,
    env: { PATH, ...env },
    encoding: 'utf8',
  });
}

/** The folder that a container sees as /consul/cluster, after the init container has run in `root`. */
function mountOf(root: string, { volumes = [] }: Service): string | undefined {
  const volume = volumes.find((each) => each.split(':')[1] === '/consul/cluster')?.split(':')[0];
  const path = compose.services.init?.volumes
    ?.find((each) => each.startsWith(`${volume}:`))
    ?.split(':/consul/')[1];
  return path && join(root, path);
}

function containersThatCanRead(root: string, secret: string): string[] {
  return services.flatMap(([name, service]) => {
    const mount = mountOf(root, service);
    const entries = mount ? readdirSync(mount, { recursive: true, withFileTypes: true }) : [];
    const texts = entries
      .filter((entry) => entry.isFile())
      .map((file) => readFileSync(join(file.parentPath, file.name), 'utf8'));
    return name !== 'init' && texts.some((text) => text.includes(secret)) ? name : [];
  });
}

test.each(['new', 'existing'])(
  'each container of the %s cluster gets its own files and no other secrets',
  (kind) => {
    const root = join(folder.path, kind);
    runInitContainer(root, {}, kind === 'new' ? undefined : ['init', '-out', 'cluster']);
    const secrets = [
      'consul-agent-ca-key.pem',
      'management.token',
      'server2/key.pem',
      'client/key.pem',
      'discovery.token',
    ].map((file) => readFileSync(join(root, 'cluster', file), 'utf8').trim());
    expect(runInitContainer(root)).toMatchObject({
      status: 0,
      stdout: expect.stringContaining('export CONSUL_HTTP_TOKEN='),
    });
    const servers = ['server1', 'server2', 'server3'];
    expect(secrets.map((secret) => containersThatCanRead(root, secret))).toEqual([
      [],
      [...servers, 'monitoring-token'],
      ['server2'],
      ['client1', 'client2'],
      [...servers, ...(kind === 'new' ? ['gateway'] : []), 'monitoring-token', 'prometheus'],
    ]);
    for (const [name, service] of services) {
      const { command = [], environment = {} } = service;
      const file = name === 'prometheus' ? readFileSync(join(SCRIPTS, 'prometheus.yml'), 'utf8') : '';
      // Prometheus's command names a link that monitoring-token creates.
      for (const [path] of [...(name === 'prometheus' ? [] : command), ...Object.values(environment), file]
        .join(' ')
        .matchAll(/(?<=\/consul\/cluster\/)[\w./-]+/g))
        expect(existsSync(join(mountOf(root, service) ?? '', path)), `${name}: ${path}`).toBe(true);
    }
  },
);

test('the gateway reads its settings without a shell, and refuses foreign pages while ACLs are off', () => {
  const root = join(folder.path, 'gateway');
  const { gateway = {} } = compose.services;
  const [program, ...args] = (gateway.command ?? []).map((arg) =>
    arg.replace('/consul/cluster', mountOf(root, gateway) ?? ''),
  );
  expect(program).toBe('proconsul-gateway');
  runInitContainer(root, { PROCONSUL_ACLS: 'false' });
  expect(withEnvFile({ GATEWAY_DNS_TOKEN: '' }, args)).toMatchObject({
    GATEWAY_DNS_TOKEN: readFileSync(join(root, 'cluster/discovery.token'), 'utf8').trim(),
  });
});

test('a restart of init replaces only the files that have changed', () => {
  const root = join(folder.path, 'restart');
  const env = { PROCONSUL_ACLS: 'false' };
  const changeTimes = () =>
    ['server1/server1/agent.json', 'gateway/gateway/gateway.env'].map(
      (path) => statSync(join(root, 'secrets', path), { bigint: true }).ctimeNs,
    );
  runInitContainer(root, env);
  const before = changeTimes();
  writeFileSync(join(root, 'cluster/client/extra.json'), '{}');
  expect(runInitContainer(root, env).status).toBe(0);
  expect(changeTimes()).toEqual(before);
  expect(readdirSync(join(root, 'secrets/client/client'))).toContain('extra.json');
});

test.each([
  ['', 'false', false],
  ['[::1]', 'false', false],
  ['0.0.0.0', 'true', false],
  ['192.0.2.1', 'false', true],
])('publishing on "%s" with PROCONSUL_ACLS=%s warns: %s', (PROCONSUL_BIND, PROCONSUL_ACLS, warns) => {
  const { status, stderr } = runInitContainer(join(folder.path, 'published'), {
    PROCONSUL_ACLS,
    PROCONSUL_BIND,
  });
  expect([status, stderr.includes('Warning')]).toEqual([0, warns]);
});

test("the gateway's certificate changes only with its names, or for a usable one of the user", async () => {
  const root = join(folder.path, 'https');
  const init = (names, ...input) =>
    runInitContainer(
      root,
      { PROCONSUL_HTTPS_NAMES: names },
      input.length > 0 ? ['init-cluster', 'certificate'] : undefined,
      input.join(''),
    ).stderr;
  const served = () => new X509Certificate(readFileSync(join(root, 'secrets/gateway/gateway-identity.key')));
  expect(init('true')).toContain('must list host names or IP addresses');
  expect(init('a.example')).toBe('');
  expect(init('b.example,fd00::1')).toBe('');
  const { serialNumber, subjectAltName } = served();
  expect(subjectAltName).toMatch(/^DNS:b.example.*FD00/);

  const validity = { days: 1, nowMs: Date.now() };
  const ca = createCaCertificate({ ...validity, permittedDomains: [] });
  const { cert, key } = await createLeaf(ca, {
    ...validity,
    commonName: 'own',
    dnsNames: ['*.own.example'],
    ipAddresses: [],
    isForTls: true,
  });
  expect(init('b.example', cert, key)).toContain("has b.example, but the certificate's");
  for (const wrong of ['', ca.key])
    expect(init('a.own.example', cert, wrong)).toContain('and its private key');
  expect([init('b.example,fd00::1'), served().serialNumber]).toEqual(['', serialNumber]);

  expect(init('a.own.example', cert.trim(), `\ufeff${key.replaceAll('\n', '\r\n')}`)).toBe('');
  expect([init('a.own.example'), served().subjectAltName]).toEqual(['', 'DNS:*.own.example']);
  expect(containersThatCanRead(root, key.split('\n')[1])).toEqual(['gateway']);
});

test('a mistyped PROCONSUL_ACLS fails startup', () => {
  expect(runInitContainer(folder.path, { PROCONSUL_ACLS: 'off' })).toMatchObject({
    status: 1,
    stderr: "PROCONSUL_ACLS must be true or false, not 'off'.\n",
  });
});

test.each(services)(
  'the services and volumes that %s refers to are declared',
  (_, { depends_on = [], volumes = [] }) => {
    const needed = Array.isArray(depends_on) ? depends_on : Object.keys(depends_on);
    expect(Object.keys(compose.services)).toEqual(expect.arrayContaining(needed));
    const named = volumes.filter((volume) => !volume.startsWith('.')).map((volume) => volume.split(':')[0]);
    expect(Object.keys(compose.volumes)).toEqual(expect.arrayContaining(named));
  },
);
