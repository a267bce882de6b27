/** The settings that the cluster fixture generates in each mode. No process starts. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, test } from 'vitest';
import { LocalCluster } from '../../launch/local-cluster.ts';

const agentJson = (role) =>
  JSON.stringify({
    encrypt: 'key',
    acl: { enabled: true },
    tls: { defaults: { cert_file: role }, internal_rpc: { verify_server_hostname: true } },
    addresses: { https: '0.0.0.0' },
    ports: { https: 8501 },
    retry_join: ['from-init'],
  });
const INIT_FILES = {
  'management.token': 'management\n',
  'server1/agent.json': agentJson('server1'),
  'client/agent.json': agentJson('client'),
  'gateway/gateway.env': 'GATEWAY_NODES=from-init\nGATEWAY_TOKEN=gateway\n',
};

/** Replaces `proconsul init`. */
class Cluster extends LocalCluster {
  async cli() {
    for (const [name, text] of Object.entries(INIT_FILES)) {
      const path = join(this.folder, 'init', name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, text);
    }
    return { code: 0, output: '' };
  }
}

const MODES = ['Proconsul', 'Consul'].flatMap((product) =>
  ['open', 'secured'].flatMap((security) => ['loopback', 'hosts'].map((place) => [product, security, place])),
);

test.skipIf(process.platform === 'win32').each(MODES)('%s, %s, on %s', async (product, security, place) => {
  await using scratch = new LocalCluster();
  const consul = join(scratch.folder, 'consul');
  writeFileSync(consul, '#!/bin/sh\necho Consul v1.16.4\n', { mode: 0o755 });
  await using cluster = new Cluster({
    consul: product === 'Consul' ? consul : undefined,
    network: place === 'hosts' ? (index) => ({ address: `10.0.0.${index + 1}` }) : undefined,
  });
  await cluster.add({ servers: 1, isSecured: security === 'secured', gatewayEnv: { GATEWAY_UI: 'false' } });
  const client = await cluster.agent('client1', { retry_interval: '2s' }, 'client');
  const hasAddressFlags = client
    .command({ agent: 'agent.js' }, [])
    .args.some((arg) => arg.startsWith('-http-port'));
  const generated = [client.settings, { hasAddressFlags }, cluster.gatewayNodes, cluster.firstGateway.env];
  const text = [cluster.agents[0].settings, ...generated].map((each) => JSON.stringify(each)).join('\n');
  expect(text.replaceAll(cluster.folder, 'FOLDER').replace(/(?<=:)\d{5}\b/g, 'PORT')).toMatchSnapshot();
});
