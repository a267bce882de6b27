/** Tests cloud auto-join against local fake servers over real connections. */

import { generateKeyPairSync, verify } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { createServer as createTlsServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, expect, test } from 'vitest';
import { nameFromText } from '../../../shared/dns/name.ts';
import { realEnv } from '../../../shared/env.ts';
import { readDiscovery } from '../../config/discovery.ts';
import { testAuthority } from '../../tls/testing/certificates.ts';
import type { Cloud } from './ask.ts';
import { findAgents } from './cloud-join.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-cloud-'));
const closing: (() => unknown)[] = [() => rmSync(folder, { recursive: true })];
afterAll(() => Promise.all(closing.map((close) => close())));

function fileOf(name: string, content: object): string {
  const path = join(folder, name);
  writeFileSync(path, JSON.stringify(content));
  return path;
}

interface Asked {
  /** `GET host/path?query`. */
  readonly what: string;
  readonly body: string;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

/** @param answers keyed by request prefix; other requests get a 404 */
async function cloud(
  answers: Readonly<Record<string, string | object | ((asked: Asked) => string | object)>>,
  env: NodeJS.ProcessEnv = {},
): Promise<Cloud & { readonly asked: Asked[] }> {
  const asked: Asked[] = [];
  const server = createServer(async (request, response) => {
    const body = await text(request);
    const one = { what: `${request.method} ${request.url?.slice(1)}`, body, headers: request.headers };
    asked.push(one);
    const answer = Object.entries(answers).find(([beginning]) => one.what.startsWith(beginning))?.[1];
    const said = typeof answer === 'function' ? answer(one) : answer;
    response.statusCode = said === undefined ? 404 : 200;
    response.end(typeof said === 'object' ? JSON.stringify(said) : (said ?? 'unknown'));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  closing.push(() => server.close());
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return {
    asked,
    env: { HOME: folder, ...env },
    clock: realEnv.clock,
    fetch: (request) => fetch(new Request(request.url.replace(/^https?:\//, base), request)),
  };
}

const find = (config: string, at: Cloud) => {
  const discovery = readDiscovery(config);
  return discovery === undefined ? Promise.reject(new Error('no discovery')) : findAgents(discovery, at);
};

const instance = (ip: string, publicIp: string, v6: string) => `<item><instancesSet><item>
  <privateIpAddress>${ip}</privateIpAddress><ipAddress>${publicIp}</ipAddress>
  <networkInterfaceSet><item><privateIpAddress>${ip}</privateIpAddress><privateIpAddressesSet><item>
  <privateIpAddress>10.9.9.9</privateIpAddress></item></privateIpAddressesSet>
  <ipv6AddressesSet><item><ipv6Address>${v6}</ipv6Address></item></ipv6AddressesSet></item></networkInterfaceSet>
  </item></instancesSet></item>`;
const twoPages = ({ body }: Asked) =>
  body.includes('NextToken=more')
    ? `<r>${instance('10.0.0.2', '52.0.0.2', '2600::2')}</r>`
    : `<r>${instance('10.0.0.1', '52.0.0.1', '2600::1')}<nextToken>more</nextToken></r>`;

test('aws: pages through running tagged instances with signed requests', async () => {
  const ec2 = await cloud({ 'POST ec2.eu-west-1.amazonaws.com/': twoPages });
  const config =
    'provider=aws region=eu-west-1 tag_key=consul tag_value="a b" access_key_id=K secret_access_key=S';
  expect(await find(config, ec2)).toEqual(['10.0.0.1', '10.0.0.2']);
  expect(await find(`${config} addr_type=public_v4`, ec2)).toEqual(['52.0.0.1', '52.0.0.2']);
  expect(await find(`${config} addr_type=public_v6`, ec2)).toEqual(['2600::1', '2600::2']);
  const [first] = ec2.asked;
  expect(Object.fromEntries(new URLSearchParams(first?.body))).toMatchObject({
    Action: 'DescribeInstances',
    'Filter.1.Name': 'tag:consul',
    'Filter.1.Value.1': 'a b',
    'Filter.2.Value.1': 'running',
  });
  expect(first?.headers.authorization).toMatch(
    /^AWS4-HMAC-SHA256 Credential=K\/\d{8}\/eu-west-1\/ec2\/aws4_request, .*Signature=[0-9a-f]{64}$/,
  );
  await expect(find(`${config} addr_type=x`, ec2)).rejects.toThrow('aws: addr_type=x: want private_v4,');
});

test("aws: falls back to the instance's region and role credentials", async () => {
  const metadata = '169.254.169.254/latest';
  const machine = await cloud({
    [`PUT ${metadata}/api/token`]: 'session',
    [`GET ${metadata}/meta-data/placement/region`]: 'us-east-2',
    [`GET ${metadata}/meta-data/iam/security-credentials/web`]: {
      AccessKeyId: 'ROLE',
      SecretAccessKey: 'S',
      Token: 'T',
    },
    [`GET ${metadata}/meta-data/iam/security-credentials/`]: 'web',
    'POST ec2.us-east-2.amazonaws.com/': twoPages,
  });
  expect(await find('provider=aws tag_key=a tag_value=b', machine)).toHaveLength(2);
  expect(machine.asked.at(-1)?.headers).toMatchObject({
    authorization: expect.stringContaining('Credential=ROLE/'),
    'x-amz-security-token': 'T',
  });
  expect(machine.asked[1]?.headers).toMatchObject({ 'x-aws-ec2-metadata-token': 'session' });
});

test('aws: tasks of ECS', async () => {
  const task = (ip: string, value: string) => ({
    tags: [{ key: 'consul', value }],
    attachments: [
      {
        details: [
          { name: 'subnetId', value: 'x' },
          { name: 'privateIPv4Address', value: ip },
        ],
      },
    ],
  });
  const answers: Readonly<Record<string, object>> = {
    ListClusters: { clusterArns: ['c1'] },
    ListTasks: { taskArns: ['t1', 't2'] },
    DescribeTasks: { tasks: [task('10.0.0.1', 'yes'), task('10.0.0.2', 'no')] },
  };
  const ecs = await cloud(
    {
      'POST ecs.eu-west-1': ({ headers }) =>
        answers[String(headers['x-amz-target']).split('.')[1] ?? ''] ?? {},
    },
    { AWS_ACCESS_KEY_ID: 'K', AWS_SECRET_ACCESS_KEY: 'S', AWS_REGION: 'eu-west-1' },
  );
  expect(await find('provider=aws service=ecs tag_key=consul tag_value=yes', ecs)).toEqual(['10.0.0.1']);
  expect(JSON.parse(ecs.asked.at(-1)?.body ?? '')).toEqual({
    cluster: 'c1',
    tasks: ['t1', 't2'],
    include: ['TAGS'],
  });
});

const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const google = (ip: string, ...items: string[]) => ({
  tags: { items },
  networkInterfaces: [{ networkIP: ip }],
});
const INSTANCES = {
  items: {
    'zones/us-east1-b': { instances: [google('10.0.0.1', 'consul', 'x'), google('10.0.0.2', 'web')] },
    'zones/eu-west1-a': { instances: [google('10.0.0.3', 'consul')] },
    'zones/eu-west1-b': { warning: { code: 'NO_RESULTS_ON_PAGE' } },
  },
};

test('gce: finds tagged instances with a service account key', async () => {
  const compute = await cloud({
    'POST oauth2.googleapis.com/token': ({ body }) => {
      const [head, claims, signature = ''] = (new URLSearchParams(body).get('assertion') ?? '').split('.');
      const isSigned = verify(
        'sha256',
        Buffer.from(`${head}.${claims}`),
        publicKey,
        Buffer.from(signature, 'base64url'),
      );
      return { access_token: isSigned ? 'good' : 'bad' };
    },
    'GET compute.googleapis.com/compute/v1/projects/p1/aggregated/instances': ({ headers }) =>
      headers.authorization === 'Bearer good' ? INSTANCES : {},
  });
  const file = fileOf('account.json', {
    type: 'service_account',
    project_id: 'p1',
    client_email: 'a@b',
    private_key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  });
  const config = `provider=gce tag_value=consul credentials_file=${file}`;
  expect(await find(config, compute)).toEqual(['10.0.0.1', '10.0.0.3']);
  expect(await find(`${config} zone_pattern=us-.*`, compute)).toEqual(['10.0.0.1']);
});

test("gce: falls back to the instance's project and service account", async () => {
  const metadata = 'GET metadata.google.internal/computeMetadata/v1';
  const machine = await cloud({
    [`${metadata}/project/project-id`]: 'p2',
    [`${metadata}/instance/service-accounts/default/token`]: { access_token: 't' },
    'GET compute.googleapis.com/compute/v1/projects/p2/': INSTANCES,
  });
  expect(await find('provider=gce tag_value=web', machine)).toEqual(['10.0.0.2']);
  expect(machine.asked[0]?.headers['metadata-flavor']).toBe('Google');
});

const nic = (ip: string, consul: string) => ({
  tags: { consul },
  properties: { ipConfigurations: [{ properties: { privateIPAddress: ip } }] },
});

test('azure: finds tagged interfaces with a client secret or a managed identity', async () => {
  const azure = await cloud({
    'POST login.microsoftonline.com/T/oauth2/v2.0/token': { access_token: 'secret' },
    'GET 169.254.169.254/metadata/identity/oauth2/token': { access_token: 'machine' },
    'GET 169.254.169.254/metadata/instance/compute': { subscriptionId: 'own' },
    'GET management.azure.com/subscriptions/S/more': { value: [nic('10.0.0.3', 'yes')] },
    'GET management.azure.com/subscriptions/S/providers/Microsoft.Network/networkInterfaces': {
      value: [nic('10.0.0.1', 'yes'), nic('10.0.0.2', 'no')],
      nextLink: 'https://management.azure.com/subscriptions/S/more',
    },
    'GET management.azure.com/subscriptions/own/resourceGroups/g/providers/Microsoft.Compute/virtualMachineScaleSets/s/':
      { value: [nic('10.0.0.4', '')] },
  });
  const keys = 'tenant_id=T client_id=C subscription_id=S secret_access_key=K=';
  expect(await find(`provider=azure tag_name=consul tag_value=yes ${keys}`, azure)).toEqual([
    '10.0.0.1',
    '10.0.0.3',
  ]);
  expect(azure.asked.at(-1)?.headers.authorization).toBe('Bearer secret');
  expect(new URLSearchParams(azure.asked[0]?.body).get('client_secret')).toBe('K=');
  expect(await find('provider=azure resource_group=g vm_scale_set=s', azure)).toEqual(['10.0.0.4']);
  expect(azure.asked.at(-1)?.headers.authorization).toBe('Bearer machine');
  await expect(find('provider=azure tag_name=x', azure)).rejects.toThrow(
    'azure: want tag_name and tag_value, or',
  );
});

test('k8s: finds ready pods and their annotated ports over TLS', async () => {
  const pod = (podIP: string, port?: string, ready = 'True') => ({
    metadata: { annotations: port === undefined ? {} : { 'hashicorp/consul-auto-join-port': port } },
    spec: { containers: [{ ports: [{ name: 'serf', containerPort: 8301, hostPort: 9301 }] }] },
    status: {
      phase: 'Running',
      podIP,
      hostIP: '192.168.0.1',
      conditions: [{ type: 'Ready', status: ready }],
    },
  });
  const authority = testAuthority();
  const asked: string[] = [];
  const server = createTlsServer(await authority.issue('localhost'), ({ url = '', headers }, response) => {
    asked.push(`${headers.authorization} ${url}`);
    const items = [
      pod('10.0.0.1'),
      pod('10.0.0.2', 'serf'),
      pod('10.0.0.3', '77'),
      pod('10.0.0.4', '1', 'False'),
    ];
    response.end(JSON.stringify({ items }));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  closing.push(() => server.close());
  const kubeconfig = fileOf('kubeconfig', {
    'current-context': 'here',
    contexts: [{ name: 'here', context: { cluster: 'c', user: 'u' } }],
    clusters: [
      {
        name: 'c',
        cluster: {
          server: `https://127.0.0.1:${(server.address() as AddressInfo).port}`,
          'certificate-authority-data': Buffer.from(authority.cert).toString('base64'),
        },
      },
    ],
    users: [{ name: 'u', user: { token: 'secret' } }],
  });
  const kubernetes = await cloud({});
  const config = `provider=k8s kubeconfig=${kubeconfig} namespace=infra label_selector="app=consul"`;
  expect(await find(config, kubernetes)).toEqual(['10.0.0.1', '10.0.0.2:8301', '10.0.0.3:77']);
  expect(await find(`${config} host_network=true`, kubernetes)).toEqual([
    '192.168.0.1',
    '192.168.0.1:9301',
    '192.168.0.1:77',
  ]);
  expect(asked[0]).toMatch(/^Bearer secret \/api\/v1\/namespaces\/infra\/pods\?labelSelector=app%3Dconsul&/);
  await expect(find('provider=k8s', kubernetes)).rejects.toThrow(
    '/.kube/config not found, and the agent is not running in a pod',
  );
});

test('mdns: finds the responders for a service', async () => {
  const responder = createSocket('udp4', (query, { port, address }) => {
    responder.send(mdnsAnswer(query), port, address);
  });
  responder.bind(0, '127.0.0.1');
  await once(responder, 'listening');
  closing.push(() => responder.close());
  const network = { ...(await cloud({})), multicastDns: responder.address() };
  const config = 'provider=mdns service=_consul._tcp timeout=300ms';
  expect(await find(config, network)).toEqual(['[fd00::7]:8301']);
  expect(await find(`${config} v6=false`, network)).toEqual(['10.0.0.7:8301']);
  expect(await find(`${config} domain=other`, network)).toEqual([]);
});

/** Builds the PTR, SRV, A and AAAA records of an instance, without a question section (RFC 6762). */
function mdnsAnswer(query: Buffer): Buffer {
  const wire = (name: string) => Buffer.from(nameFromText(name)?.wire ?? []);
  const record = (owner: string, type: number, data: Buffer) => {
    const head = Buffer.alloc(10);
    head.writeUInt16BE(type, 0);
    head.writeUInt16BE(0x8001, 2);
    head.writeUInt16BE(data.length, 8);
    return Buffer.concat([wire(owner), head, data]);
  };
  const [service, one, host] = ['_consul._tcp.local', 'one._consul._tcp.local', 'box.local'] as const;
  const isAsked = query.includes(wire(service));
  const header = Buffer.from([0, 0, 0x84, 0, 0, 0, 0, isAsked ? 1 : 0, 0, 0, 0, 3]);
  return Buffer.concat([
    header,
    ...(isAsked ? [record(service, 12, wire(one))] : []),
    record(one, 33, Buffer.concat([Buffer.from([0, 0, 0, 0, 0x20, 0x6d]), wire(host)])),
    record(host, 1, Buffer.from([10, 0, 0, 7])),
    record(host, 28, Buffer.from('fd000000000000000000000000000007', 'hex')),
  ]);
}

test("includes the cloud API's error message", async () => {
  const google = await cloud({});
  await expect(find('provider=gce tag_value=x project_name=p', google)).rejects.toThrow(
    'gce: GET http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default/token: 404 Not Found: unknown',
  );
});
