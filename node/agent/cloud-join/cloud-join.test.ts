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
import { afterAll, afterEach, expect, test, vi } from 'vitest';
import { nameFromText } from '../../../shared/dns/name.ts';
import { resolverOf } from '../../../shared/dns/testing/example-catalog.ts';
import { FakeCatalog } from '../../../shared/dns/testing/fake-catalog.ts';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { startDnsServer } from '../../../shared/node/dns/dns-server.ts';
import { isPosix } from '../../../shared/testing/platform.ts';
import { stallTolerantEnv } from '../../../shared/testing/stall-tolerant-env.ts';
import { readDiscovery } from '../../config/discovery.ts';
import { sendRequest } from '../../lib/http-client.ts';
import { testCa } from '../../tls/testing/certificates.ts';
import type { Cloud } from './cloud-api.ts';
import { findAgents } from './cloud-join.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-cloud-'));
const closing: (() => unknown)[] = [() => rmSync(folder, { recursive: true })];
afterAll(() => Promise.all(closing.map((close) => close())));

afterEach(() => vi.unstubAllEnvs());

function fileOf(name: string, content: object | string): string {
  const path = join(folder, name);
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
  return path;
}

interface RecordedRequest {
  /** `GET host/path?query`. */
  readonly what: string;
  readonly body: string;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
}

/** @param responses keyed by request prefix; other requests get a 404 */
async function cloud(
  responses: Readonly<Record<string, string | object | ((asked: RecordedRequest) => string | object)>>,
  env: NodeJS.ProcessEnv = {},
): Promise<Cloud & { readonly asked: RecordedRequest[]; readonly send: typeof sendRequest }> {
  const asked: RecordedRequest[] = [];
  const server = createServer(async (request, response) => {
    const body = await text(request);
    const one = { what: `${request.method} ${request.url?.slice(1)}`, body, headers: request.headers };
    asked.push(one);
    const answer = Object.entries(responses).find(([beginning]) => one.what.startsWith(beginning))?.[1];
    const said = typeof answer === 'function' ? answer(one) : answer;
    response.statusCode = said === undefined ? 404 : 200;
    response.end(typeof said === 'object' ? JSON.stringify(said) : (said ?? 'unknown'));
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  closing.push(() => server.close());
  const base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  // AWS's provider reads the process environment and contacts the metadata service itself.
  const variables = { HOME: folder, AWS_EC2_METADATA_SERVICE_ENDPOINT: base, ...env };
  for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  return {
    asked,
    env: variables,
    clock: realEnv.clock,
    send: (url, request) =>
      sendRequest(new URL(url).hostname === '127.0.0.1' ? url : url.replace(/^https?:\//, base), request),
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
const twoPages = ({ body }: RecordedRequest) =>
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

test.each([
  ['IMDSv2', 'session'],
  ['IMDSv1', undefined],
])("aws: falls back to the instance's region and role with %s", async (_, token) => {
  const metadata = 'latest';
  const machine = await cloud({
    ...(token && { [`PUT ${metadata}/api/token`]: token }),
    [`GET ${metadata}/meta-data/placement/region`]: 'us-east-2',
    [`GET ${metadata}/meta-data/iam/security-credentials/web`]: {
      AccessKeyId: 'ROLE',
      SecretAccessKey: 'S',
      Token: 'T',
      Expiration: '2999-01-01T00:00:00Z',
    },
    [`GET ${metadata}/meta-data/iam/security-credentials/`]: 'web',
    'POST ec2.us-east-2.amazonaws.com/': twoPages,
  });
  expect(await find('provider=aws tag_key=a tag_value=b', machine)).toHaveLength(2);
  expect(machine.asked.at(-1)?.headers).toMatchObject({
    authorization: expect.stringContaining('Credential=ROLE/'),
    'x-amz-security-token': 'T',
  });
  expect(machine.asked[1]?.headers['x-aws-ec2-metadata-token']).toBe(token);
});

function assumedRole({ body }: RecordedRequest): string {
  const action = new URLSearchParams(body).get('Action');
  return `<${action}Response><${action}Result><Credentials><AccessKeyId>${action}</AccessKeyId>
    <SecretAccessKey>S</SecretAccessKey><SessionToken>T</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>
    </Credentials></${action}Result></${action}Response>`;
}
const ROLE = 'arn:aws:iam::123456789012:role/consul';
const KEYS = 'aws_access_key_id = FILE\naws_secret_access_key = S\n';

test.each([
  ['a credentials file', 'FILE', { AWS_SHARED_CREDENTIALS_FILE: fileOf('keys', `[default]\n${KEYS}`) }],
  [
    'a web identity (IRSA)',
    'AssumeRoleWithWebIdentity',
    { AWS_ROLE_ARN: ROLE, AWS_WEB_IDENTITY_TOKEN_FILE: fileOf('jwt', 'a.b.c') },
  ],
  [
    'an assumed role',
    'AssumeRole',
    {
      AWS_CONFIG_FILE: fileOf(
        'role',
        `[default]\nrole_arn = ${ROLE}\nsource_profile = a\n[profile a]\n${KEYS}`,
      ),
    },
  ],
  [
    'credential_process',
    'PROCESS',
    {
      AWS_CONFIG_FILE: fileOf(
        'process',
        `[default]\ncredential_process = ${isPosix ? 'cat' : 'type'} "${fileOf('output', { Version: 1, AccessKeyId: 'PROCESS', SecretAccessKey: 'S' })}"\n`,
      ),
    },
  ],
])('aws: takes credentials from %s and the region from the ECS task', async (_, keyId, env) => {
  const aws = await cloud(
    {
      'GET ecs.invalid/v4/task': { TaskARN: 'arn:aws:ecs:eu-west-1:123456789012:task/c/1' },
      'POST sts.invalid/': assumedRole,
      'POST ec2.eu-west-1.amazonaws.com/': twoPages,
    },
    { ...env, ECS_CONTAINER_METADATA_URI_V4: 'http://ecs.invalid/v4' },
  );
  // Only requests that use our client get the host prefix that the mock expects.
  const sts = `${aws.env.AWS_EC2_METADATA_SERVICE_ENDPOINT}/direct/`;
  vi.stubEnv('AWS_ENDPOINT_URL', sts);
  const send: Cloud['send'] = (url, request) => aws.send(url.replace(sts, 'https://sts.invalid/'), request);
  expect(await find('provider=aws tag_key=a tag_value=b', { ...aws, send })).toHaveLength(2);
  expect(aws.asked.at(-1)?.headers.authorization).toContain(`Credential=${keyId}/`);
  const signatures = aws.asked.flatMap(({ headers }) => headers.authorization ?? []);
  for (const signature of signatures) expect(signature).toContain('/eu-west-1/');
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
  const responses: Readonly<Record<string, object>> = {
    ListClusters: { clusterArns: ['c1'] },
    ListTasks: { taskArns: ['t1', 't2'] },
    DescribeTasks: { tasks: [task('10.0.0.1', 'yes'), task('10.0.0.2', 'no')] },
  };
  const ecs = await cloud(
    {
      'POST ecs.eu-west-1': ({ headers }) =>
        responses[String(headers['x-amz-target']).split('.')[1] ?? ''] ?? {},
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
  labels: { role: items.at(-1) },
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
  expect(await find('provider=gce label_key=role label_value=x', machine)).toEqual(['10.0.0.1']);
  expect(await find('provider=gce tag_value=web label_key=role label_value=x', machine)).toEqual([]);
  expect(() => readDiscovery('provider=gce label_key=role')).toThrow('needs label_value');
  expect(machine.asked[0]?.headers['metadata-flavor']).toBe('Google');
});

test('gce: finds the instances of other zones while one is unreachable', async () => {
  const google = await cloud({
    'GET metadata.google.internal/': { access_token: 't' },
    'GET compute.googleapis.com/': ({ what }) =>
      what.includes('returnPartialSuccess=true') ? { ...INSTANCES, unreachables: ['zones/down'] } : undefined,
  });
  expect(await find('provider=gce project_name=p tag_value=web', google)).toEqual(['10.0.0.2']);
});

test("aws: uses the domain of the region's partition", async () => {
  const ec2 = await cloud({ 'POST ec2.eusc-de-east-1.amazonaws.eu/': twoPages });
  const config =
    'provider=aws region=eusc-de-east-1 tag_key=k tag_value=v access_key_id=K secret_access_key=S';
  expect(await find(config, ec2)).toEqual(['10.0.0.1', '10.0.0.2']);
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

test('azure: exchanges a workload identity token', async () => {
  const azure = await cloud(
    {
      'POST login.invalid/T/oauth2/v2.0/token': ({ body }) => ({
        access_token: `for ${new URLSearchParams(body).get('client_assertion')}`,
      }),
      'GET management.azure.com/subscriptions/S/': { value: [nic('10.0.0.1', 'yes')] },
    },
    {
      AZURE_TENANT_ID: 'T',
      AZURE_CLIENT_ID: 'C',
      AZURE_AUTHORITY_HOST: 'https://login.invalid/',
      AZURE_FEDERATED_TOKEN_FILE: fileOf('federated', 'a.b.c'),
    },
  );
  expect(await find('provider=azure subscription_id=S tag_name=consul tag_value=yes', azure)).toEqual([
    '10.0.0.1',
  ]);
  expect(azure.asked.at(-1)?.headers.authorization).toBe('Bearer for a.b.c');
});

test('k8s: finds ready pods over TLS, with the ports in their annotations', async () => {
  const pod = (podIP: string, port?: string, ready = 'True') => ({
    metadata: { annotations: port === undefined ? {} : { 'consul.hashicorp.com/auto-join-port': port } },
    spec: { containers: [{ ports: [{ name: 'serf', containerPort: 8301, hostPort: 9301 }] }] },
    status: {
      phase: 'Running',
      podIP,
      hostIP: '192.168.0.1',
      conditions: [{ type: 'Ready', status: ready }],
    },
  });
  const authority = testCa();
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
    /[\\/]\.kube[\\/]config not found, and the program is not running in a pod/,
  );
});

test('mdns: finds the responders for a service', async () => {
  const responder = createSocket('udp4', (query, { port, address }) => {
    responder.send(mdnsAnswer(query), port, address);
  });
  responder.bind(0, '127.0.0.1');
  await once(responder, 'listening');
  closing.push(() => responder.close());
  const network = {
    ...(await cloud({})),
    clock: stallTolerantEnv().clock,
    multicastDns: responder.address(),
  };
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

test('srv: finds the targets and ports of the SRV records', async () => {
  const catalog = new FakeCatalog().addNode({ name: 'one', address: '10.0.0.1' });
  // Too many for a UDP answer.
  const ports = Array.from({ length: 40 }, (_, i) => 8301 + i);
  for (const port of ports) catalog.addInstance({ node: 'one', service: 'serf', id: `${port}`, port });
  catalog.addInstance({
    node: 'one',
    service: 'serf',
    port: 9000,
    address: 'two.example.com',
    tags: ['udp'],
  });
  const resolver = resolverOf(catalog, { enableTruncate: true });
  const options = { addresses: ['127.0.0.1'], port: 0, resolver, env: realEnv, log: silentLogger };
  const server = await startDnsServer(options);
  closing.push(server.close);
  const network = { env: {}, clock: realEnv.clock, nameServers: [`127.0.0.1:${server.addresses[0]?.port}`] };
  expect((await find('provider=srv service=serf domain=consul', network)).sort()).toEqual([
    ...ports.map((port) => `one.node.dc1.consul:${port}`),
    'two.example.com:9000',
  ]);
  expect(await find('provider=srv service=serf proto=udp domain=consul.', network)).toEqual([
    'two.example.com:9000',
  ]);
  await expect(find('provider=srv service=none domain=consul', network)).rejects.toThrow(
    'srv: querySrv ENOTFOUND _none._tcp.consul',
  );
  expect(() => readDiscovery('provider=srv service=serf')).toThrow('provider=srv needs domain');
});

test("includes the cloud API's error message", async () => {
  const google = await cloud({});
  await expect(find('provider=gce tag_value=x project_name=p', google)).rejects.toThrow(
    'gce: GET http://metadata.google.internal/computeMetadata/v1/instance/service-accounts/default/token: 404 Not Found: unknown',
  );
});
