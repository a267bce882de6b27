/** HAProxy and nginx in front of a gateway on Node.js and on workerd, with the settings in the manual. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AbortPolling } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { installPackage, WORKER } from '../gateway-runtimes.ts';
import { runScenario, type Scenario, UNPRIVILEGED } from './scenario.ts';

const MANUAL = readFileSync(join(import.meta.dirname, '../../../docs/gateway/crash-detection.md'), 'utf8');
const PROXY = '127.0.0.1:8400';
const WORKER_PORT = 8402;

await runScenario([], 1, async (scenario) => {
  const { api, cluster, gateway, servers, until } = scenario;
  const project = cluster.folder;
  installPackage(project);
  const agentUrl = servers.map(({ url }) => url).join();
  const worker = await WORKER.start({
    project,
    port: WORKER_PORT,
    agentUrl,
    settings: { GATEWAY_TOKEN: cluster.token },
  });
  await api('catalog/register', {
    Node: 'n',
    Address: '127.0.0.9',
    Service: { Service: 'web', Tags: ['生产'] },
  });
  await until(() => {
    if (!worker.isRunning()) throw new AbortPolling(worker.output());
    return requestText(`http://127.0.0.1:${WORKER_PORT}/health`);
  });
  const hosts = [new URL(gateway.url).host, `127.0.0.1:${WORKER_PORT}`];
  for (const host of hosts) {
    await until(() => requestText(`http://${host}/ready`));
    await passNonAsciiQuery(scenario, host);
    assert.equal(await probedStatus(scenario, host, '/health'), '200');
    assert.equal(await probedStatus(scenario, host, '/ready'), '200');
  }
  for (const server of servers) await server.process.stop('SIGKILL');
  for (const host of hosts) {
    await until(async () => (await probedStatus(scenario, host, '/ready')) === '503');
    assert.equal(await probedStatus(scenario, host, '/health'), '200');
  }
});

/** curl sends the query unescaped. */
async function passNonAsciiQuery({ sh, start, until }: Scenario, host: string): Promise<void> {
  writeFileSync('proxy.conf', example('nginx', host).replace('http {', 'http { access_log off;'));
  const nginx = start(
    `${UNPRIVILEGED} nginx -e stderr -c "$PWD/proxy.conf" -g "daemon off; pid $PWD/proxy.pid;"`,
  );
  await until(() => requestText(`http://${PROXY}/health`));
  const url = `http://${PROXY}/v1/catalog/service/web?tag=生产`;
  assert.match(
    await sh(`curl -s -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" '${url}'`),
    /"ServiceTags":\["生产"\]/,
  );
  await nginx.stop('SIGTERM');
}

async function probedStatus({ start, until }: Scenario, host: string, path: string): Promise<string> {
  const settings = example('haproxy', host).replace('httpchk /health', `httpchk ${path}`);
  // workerd refuses a request without this header before the gateway sees it.
  const header = host.endsWith(`:${WORKER_PORT}`) ? `  http-check send hdr Host ${host}\n` : '';
  writeFileSync('proxy.conf', `${settings}${header}  option log-health-checks\n`);
  const haproxy = start('haproxy -f proxy.conf');
  const status = await until(() => /Health check .* code: (\d+)/.exec(haproxy.output())?.[1]);
  await haproxy.stop('SIGKILL');
  return status;
}

function example(language: string, host: string): string {
  const [, settings = ''] = new RegExp(`\`\`\`${language}\n([^\`]+)`).exec(MANUAL) ?? [];
  return settings.replace('gateway.example:8500', host).replace('proxy.example:8400', PROXY);
}
