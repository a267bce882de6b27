/**
 * Generates the Secret of the Helm chart inside the image. Prints its manifest, or with `--create` stores it through the
 * pod's service account. In an existing Secret it only renews certificates, and adds missing names to the gateways'.
 */

import { execFileSync } from 'node:child_process';
import { randomUUID, X509Certificate } from 'node:crypto';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

/** The generated settings refer to their files by absolute path, so the chart mounts the Secret here. */
const OUT = '/consul/secrets';
const ACCOUNT_TOKEN = '/var/run/secrets/kubernetes.io/serviceaccount/token';
const TIMEOUT_MS = 30_000;
const CONFLICT = 409;

const { values } = parseArgs({
  options: {
    create: { type: 'boolean', default: false },
    name: { type: 'string', default: 'proconsul' },
    namespace: { type: 'string', default: 'default' },
    datacenter: { type: 'string', default: 'dc1' },
    'dns-name': { type: 'string', multiple: true, default: [] },
    'ip-address': { type: 'string', multiple: true, default: [] },
  },
});
const { create, name, namespace, datacenter, 'dns-name': extraNames, 'ip-address': extraAddresses } = values;

const manifest = {
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { name, namespace },
  stringData: generateFiles(),
};
process.stdout.write(`${create ? await store(manifest) : JSON.stringify(manifest, null, 2)}\n`);

function generateFiles(): Record<string, string> {
  const read = (path: string): string => readFileSync(join(OUT, path), 'utf8');
  const service = `${name}.${namespace}`;
  const gatewayNames = [name, service, `${service}.svc`, `${service}.svc.cluster.local`, ...extraNames];
  // The servers share one configuration, and join every address of their Service.
  const servers = `-address=${name}-server.${namespace}.svc`;
  run(OUT, 'init', '-out=.', '-data-dir=/consul/data', `-datacenter=${datacenter}`, servers);
  const discovery = read('discovery.token').trim();
  return {
    'ca.pem': read('consul-agent-ca.pem'),
    'ca-key.pem': read('consul-agent-ca-key.pem'),
    'server.json': read('server1/agent.json'),
    'server.pem': read('server1/cert.pem'),
    'server-key.pem': read('server1/key.pem'),
    'gateway.env': `${read('gateway/gateway.env')}GATEWAY_DNS_TOKEN=${discovery}\n`,
    ...gatewayCertificate(OUT, gatewayNames, extraAddresses),
    // Without a final newline, so that a key can be the value of an environment variable.
    'management.token': read('management.token').trim(),
    'discovery.token': discovery,
    'sync.token': randomUUID(),
  };
}

/** @param folder holds the CA's files */
function gatewayCertificate(
  folder: string,
  names: readonly string[],
  addresses: readonly string[],
): Record<string, string> {
  const implied = [`cli.${datacenter}.consul`, 'localhost'];
  const flags = [
    ...names.filter((each) => !implied.includes(each)).map((each) => `-additional-dnsname=${each}`),
    ...addresses.map((each) => `-additional-ipaddress=${each}`),
  ];
  run(folder, 'tls', 'cert', 'create', '-cli', '-days=1825', `-dc=${datacenter}`, ...flags);
  const prefix = join(folder, `${datacenter}-cli-consul-0`);
  return {
    'gateway.pem': readFileSync(`${prefix}.pem`, 'utf8'),
    'gateway-key.pem': readFileSync(`${prefix}-key.pem`, 'utf8'),
  };
}

function run(cwd: string, ...args: string[]): void {
  execFileSync('proconsul', args, { cwd, stdio: ['ignore', 'ignore', 'inherit'] });
}

/** @returns what happened */
async function store(secret: object): Promise<string> {
  if ((await request('POST', 'secrets', secret)).ok) return `Created the Secret ${name}.`;
  const isExtended = extraNames.length + extraAddresses.length > 0 && (await extendCertificate());
  const outcome = isExtended
    ? `Added names to gateway.pem in the Secret ${name}.`
    : `Kept the existing Secret ${name}.`;
  return `${outcome} ${await renewCertificates()}`;
}

/** @returns what happened */
async function renewCertificates(): Promise<string> {
  const data = await storedData();
  const folder = mkdtempSync(join(OUT, 'renewal-'));
  const files = Object.entries(data).filter(([key]) => key.endsWith('.pem'));
  for (const [key, content] of files) writeFileSync(join(folder, key), content, 'base64');
  try {
    run(folder, 'tls', 'renew', '-if-due', '-ca-key=ca-key.pem');
  } catch {
    // The command has printed the reason. An upgrade must also work if the CA's key is kept elsewhere.
    return 'Warning: the certificates were not renewed.';
  }
  const renewed = files
    .map(([key]) => [key, readFileSync(join(folder, key), 'base64')] as const)
    .filter(([key, content]) => content !== data[key]);
  if (renewed.length === 0) return 'No certificate is due for renewal.';
  await request('PATCH', `secrets/${name}`, { data: Object.fromEntries(renewed) });
  return 'Renewed the certificates.';
}

/** @returns the Secret's values, in Base64 */
async function storedData(): Promise<Record<string, string>> {
  return (await (await request('GET', `secrets/${name}`)).json()).data ?? {};
}

/** @returns whether a name was missing @throws Error if the Secret's CA cannot replace the certificate */
async function extendCertificate(): Promise<boolean> {
  const data = await storedData();
  const read = (key: string): Buffer => {
    if (data[key] === undefined)
      throw new Error(`Cannot add names to gateway.pem: the Secret ${name} lacks ${key}.`);
    return Buffer.from(data[key], 'base64');
  };
  const current = new X509Certificate(read('gateway.pem'));
  const listed = (prefix: string): string[] =>
    (current.subjectAltName?.split(', ') ?? [])
      .filter((each) => each.startsWith(prefix))
      .map((each) => each.slice(prefix.length));
  const names = extraNames.filter((each) => !listed('DNS:').includes(each));
  const addresses = extraAddresses.filter((each) => current.checkIP(each) === undefined);
  if (names.length + addresses.length === 0) return false;
  if (!current.verify(new X509Certificate(read('ca.pem')).publicKey))
    throw new Error(`Cannot add names to gateway.pem: ca.pem in the Secret ${name} did not issue it.`);
  const folder = mkdtempSync(join(OUT, 'existing-'));
  writeFileSync(join(folder, 'consul-agent-ca.pem'), read('ca.pem'));
  writeFileSync(join(folder, 'consul-agent-ca-key.pem'), read('ca-key.pem'));
  const stringData = gatewayCertificate(
    folder,
    [...listed('DNS:'), ...names],
    [...listed('IP Address:'), ...addresses],
  );
  await request('PATCH', `secrets/${name}`, { stringData });
  return true;
}

/** @throws Error if the API server refuses, unless it reports that a new object exists */
async function request(method: 'GET' | 'POST' | 'PATCH', path: string, body?: object): Promise<Response> {
  const { KUBERNETES_SERVICE_HOST: host = '', KUBERNETES_SERVICE_PORT: port } = process.env;
  const origin = `https://${host.includes(':') ? `[${host}]` : host}:${port}`;
  const response = await fetch(`${origin}/api/v1/namespaces/${namespace}/${path}`, {
    method,
    headers: {
      Authorization: `Bearer ${readFileSync(ACCOUNT_TOKEN, 'utf8').trim()}`,
      'Content-Type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
    },
    body: body === undefined ? null : JSON.stringify(body),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.ok || (method === 'POST' && response.status === CONFLICT)) return response;
  throw new Error(`Cannot store the Secret ${name}: status ${response.status}: ${await response.text()}`);
}
