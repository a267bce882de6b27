/**
 * Generates the Secret of the Helm chart inside the image. Prints its manifest, or with `--create` stores it through the
 * pod's service account unless it exists.
 */

import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';

/** The generated settings refer to their files by absolute path, so the chart mounts the Secret here. */
const OUT = '/consul/secrets';
const ACCOUNT_TOKEN = '/var/run/secrets/kubernetes.io/serviceaccount/token';
const TIMEOUT_MS = 30_000;
const CONFLICT = 409;

const { create, name, namespace, datacenter } = parseArgs({
  options: {
    create: { type: 'boolean', default: false },
    name: { type: 'string', default: 'proconsul' },
    namespace: { type: 'string', default: 'default' },
    datacenter: { type: 'string', default: 'dc1' },
  },
}).values;

const manifest = JSON.stringify(
  { apiVersion: 'v1', kind: 'Secret', metadata: { name, namespace }, stringData: generateFiles() },
  null,
  2,
);
process.stdout.write(`${create ? await store(manifest) : manifest}\n`);

function generateFiles(): Record<string, string> {
  const run = (...args: string[]) =>
    execFileSync('proconsul', args, { cwd: OUT, stdio: ['ignore', 'ignore', 'inherit'] });
  const read = (path: string): string => readFileSync(join(OUT, path), 'utf8');
  const service = `${name}.${namespace}`;
  const gatewayNames = [name, service, `${service}.svc`, `${service}.svc.cluster.local`];
  // The servers share one configuration, and join every address of their Service.
  const servers = `-address=${name}-server.${namespace}.svc`;
  run('init', '-out=.', '-data-dir=/consul/data', `-datacenter=${datacenter}`, servers);
  const names = gatewayNames.map((each) => `-additional-dnsname=${each}`);
  run('tls', 'cert', 'create', '-cli', '-days=1825', `-dc=${datacenter}`, ...names);
  const discovery = read('discovery.token').trim();
  return {
    'ca.pem': read('consul-agent-ca.pem'),
    'ca-key.pem': read('consul-agent-ca-key.pem'),
    'server.json': read('server1/agent.json'),
    'server.pem': read('server1/cert.pem'),
    'server-key.pem': read('server1/key.pem'),
    'gateway.env': `${read('gateway/gateway.env')}GATEWAY_DNS_TOKEN=${discovery}\n`,
    'gateway.pem': read(`${datacenter}-cli-consul-0.pem`),
    'gateway-key.pem': read(`${datacenter}-cli-consul-0-key.pem`),
    // Without a final newline, so that a key can be the value of an environment variable.
    'management.token': read('management.token').trim(),
    'discovery.token': discovery,
    'sync.token': randomUUID(),
  };
}

/** @returns what happened @throws Error if the API server refuses */
async function store(body: string): Promise<string> {
  const { KUBERNETES_SERVICE_HOST: host = '', KUBERNETES_SERVICE_PORT: port } = process.env;
  const origin = `https://${host.includes(':') ? `[${host}]` : host}:${port}`;
  const response = await fetch(`${origin}/api/v1/namespaces/${namespace}/secrets`, {
    method: 'POST',
    headers: {
      Authorization: `Bearer ${readFileSync(ACCOUNT_TOKEN, 'utf8').trim()}`,
      'Content-Type': 'application/json',
    },
    body,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (response.ok) return `Created the Secret ${name}.`;
  if (response.status === CONFLICT) return `Kept the existing Secret ${name}.`;
  throw new Error(`Cannot create the Secret ${name}: status ${response.status}: ${await response.text()}`);
}
