/** A secured cluster with an intermediate CA, wildcard addresses and files that were saved on Windows. */

import { Resolver } from 'node:dns/promises';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { sendRequest } from '../../../node/lib/http-client.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { SAVED_FORMS } from '../../../shared/testing/saved-forms.ts';
import { createPki, type IssuedFiles } from '../private-pki.ts';

const cluster = new LocalCluster();
const { folder } = cluster;
const issue = createPki(folder);
const [own, sibling] = [issue('own'), issue('sibling')];
const [http, https, dns, server, serf, clientSerf, gatewayPort] = await freePorts(7);
const token = '6e7b0c0a-52a4-4b7e-9d0e-0d1c1f1b7a11';
const httpsUrl = `https://127.0.0.1:${https}`;
const statsSocket = join(folder, 'dsd.socket');
const processes: LocalProcess[] = [];

function start(name: string, command: string[], config: string): void {
  writeFileSync(join(folder, name), `\uFEFF# Saved by PowerShell\r\n${config}\r\n`, 'utf16le');
  processes.push(startProcess({ name, args: [...command, '-config-file', join(folder, name)] }));
}

function startAgent(name: string, settings: object): void {
  const config = {
    node_name: name,
    data_dir: join(folder, name),
    tls: [{ defaults: [{ ...own, verify_incoming: true, verify_server_hostname: true }] }],
    acl: {
      enabled: true,
      default_policy: 'deny',
      tokens: {
        initial_management: token,
        agent: token,
        dns: token,
        config_file_service_registration: token,
      },
    },
    advertise_addr: '127.0.0.1',
    ...settings,
  };
  start(`${name}.json`, [CURRENT.agent, 'agent'], JSON.stringify(config));
}

const call = (path: string, body?: Buffer | string, host = `127.0.0.1:${gatewayPort}`) =>
  sendRequest(`http://${host}/v1/${path}`, {
    method: body === undefined ? 'GET' : 'PUT',
    body,
    headers: { 'x-consul-token': token },
    timeoutMs: 60_000,
  });

beforeAll(async () => {
  cluster.token = token;
  startAgent('server', {
    server: true,
    bootstrap: true,
    client_addr: '0.0.0.0 [::1]',
    ports: { http, https, dns, server, serf_lan: serf, serf_wan: -1 },
    telemetry: { dogstatsd_addr: `unix://${statsSocket}` },
  });
  startAgent('client', {
    bind_addr: '[::]',
    ports: { http: -1, dns: -1, serf_lan: clientSerf },
    retry_join: [`[::1]:${serf}`],
    retry_interval: '1s',
    enable_agent_tls_for_checks: true,
    service: {
      name: 'db',
      checks: [
        {
          http: `${httpsUrl}/v1/status/leader`,
          tls_server_name: 'server.dc1.consul',
          interval: '1s',
          status: 'failing',
        },
        { ttl: '1h', status: 'failing' },
      ],
    },
  });
  const settings = {
    NODES: httpsUrl,
    LISTEN: `127.0.0.1:${gatewayPort}`,
    TOKEN: token,
    NODES_CA: own.ca_file,
    NODES_CERT: own.cert_file,
    NODES_KEY: own.key_file,
  };
  start(
    'gateway.env',
    [CURRENT.gateway],
    Object.entries(settings)
      .map(([name, value]) => `GATEWAY_${name}=${value}`)
      .join('\r\n'),
  );
  await eventually(async () => (await call('catalog/services')).text.includes('"db"'));
});
afterAll(async () => {
  await Promise.all(processes.map((each) => each.stop('SIGKILL')));
  await cluster.stop();
});

test('RPC, the gateway, HTTPS checks and the CLI trust an intermediate CA', async () => {
  await eventuallyHolds(async () =>
    expect(JSON.parse((await call('health/checks/db')).text)).toMatchObject([
      { Status: 'passing' },
      { Status: 'critical' },
    ]),
  );
  const flags = [`-ca-file=${own.ca_file}`, `-client-cert=${own.cert_file}`, `-client-key=${own.key_file}`];
  expect((await cluster.cli({ url: httpsUrl }, ['members', ...flags])).output).toMatch(/client .* alive/);
});

test('another intermediate CA of the same root is not trusted', async () => {
  const read = (path: string) => readFileSync(path, 'utf8');
  const connect = (trusted: IssuedFiles, { ca_file, cert_file, key_file }: IssuedFiles) =>
    sendRequest(`${httpsUrl}/v1/status/leader`, {
      tls: { ca: read(trusted.ca_file), cert: read(cert_file) + read(ca_file), key: read(key_file) },
    });
  expect((await connect(own, own)).status).toBe(200);
  await expect(connect(sibling, own)).rejects.toThrow('certificate');
  await expect(connect(own, sibling)).rejects.toThrow();
});

test.each(['127.0.0.1', '[::1]'])('0.0.0.0 serves HTTP and DNS on %s', async (host) => {
  expect((await call('status/leader', undefined, `${host}:${http}`)).status).toBe(200);
  const resolver = new Resolver();
  resolver.setServers([`${host}:${dns}`]);
  expect(await resolver.resolve4('server.node.consul')).toEqual(['127.0.0.1']);
});

const definition = (id: string) => `{\n"ID": "${id}", "Name": "web",\n"Tags": ["café" // 筛选\n]\n}\n`;

test.each(SAVED_FORMS)('the gateway registers a commented file in %s', async (name, save) => {
  const id = name.replaceAll(' ', '-');
  expect(await call('agent/service/register', save(definition(id)))).toMatchObject({ status: 200 });
  const check = `# check\n{"Name": "${id}", "ServiceID": "${id}", "TTL": "1h"}`;
  expect(await call('agent/check/register', save(check))).toMatchObject({ status: 200 });
  expect(JSON.parse((await call(`agent/service/${id}`)).text).Tags).toEqual(['café']);
});

test.each([
  ['use --data-binary', definition('a').replaceAll('\n', '')],
  ['body:3: invalid UTF-8', Buffer.from(definition('a'), 'latin1')],
])('an unreadable registration gets "%s"', async (hint, body) => {
  expect(await call('agent/service/register', body)).toMatchObject({
    status: 400,
    text: expect.stringContaining(hint),
  });
});

test('DogStatsD metrics reach a Unix socket that appears after the start', async () => {
  const script =
    'import socket, sys; s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM); s.bind(sys.argv[1]); print(s.recv(9000))';
  const collector = startProcess({
    name: 'dogstatsd',
    program: 'python3',
    args: ['-c', script, statsSocket],
  });
  onTestFinished(() => collector.stop('SIGKILL'));
  await eventuallyHolds(() => expect(collector.output()).toMatch(/consul\..*\|/));
});
