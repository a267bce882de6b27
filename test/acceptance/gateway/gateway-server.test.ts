/** The standalone gateway with two processes: DNS, certificates, telemetry and limits. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { testCa } from '../../../node/tls/testing/certificates.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { currentIndex } from '../../e2e/current-index.ts';
import { startTestGateway, type TestGateway } from '../../e2e/gateway-process.ts';
import { dig } from '../../e2e/tools.ts';
import { startTraceCollector } from '../../e2e/trace-collector.ts';

const TOKEN = '0b7c9d1e-3f52-4a68-8c04-6e1a2b3c4d5f';
const headers = { 'X-Consul-Token': TOKEN };
const folder = temporaryFolder();
const ca = testCa();
let agent: TestServer;
let httpsUrl: string;

function file(name: string, text: string): string {
  writeFileSync(join(folder.path, name), text);
  return join(folder.path, name);
}

const untilBothLog = ({ process }: TestGateway, text: string) =>
  eventually(() => process.output().split(text).length === 3, `both processes to log "${text}"`);

async function start(env: Readonly<Record<string, string>>, nodes = agent.address): Promise<TestGateway> {
  const gateway = await startTestGateway(nodes, {
    GATEWAY_PROCESSES: '2',
    GATEWAY_TOKEN: TOKEN,
    GATEWAY_DRAIN: '0s',
    ...env,
  });
  onTestFinished(() => gateway.process.stop());
  await untilBothLog(gateway, 'gateway is listening');
  return gateway;
}

beforeAll(async () => {
  const [port] = await freePorts(1);
  const { cert, key } = await ca.issue('localhost');
  httpsUrl = `https://127.0.0.1:${port}`;
  agent = await startServer({
    acl: { token: TOKEN },
    args: [
      '-datacenter=dc2',
      `-https-port=${port}`,
      `-hcl=tls { https { cert_file = "${file('agent.pem', cert)}" key_file = "${file('agent.key', key)}" } }`,
    ],
  });
  await agent.client.catalog.register({
    Node: 'a',
    Address: '10.1.2.3',
    Service: { Service: 'web', Port: 80 },
  });
});

afterAll(async () => {
  await agent?.close();
  folder.remove();
});

test("DNS uses its own token and the pool's datacenter, and recurses only if configured", async () => {
  const [first = 0, second = 0] = await freePorts(2);
  const query = (port: number, ...args: string[]) => dig('@127.0.0.1', '-p', String(port), ...args);
  const { url } = await start({ GATEWAY_DNS_LISTEN: `127.0.0.1:${first}`, GATEWAY_DNS_TOKEN: TOKEN });
  for (const transport of ['+notcp', '+tcp']) {
    expect(query(first, transport, '+short', 'web.service.consul')).toBe('10.1.2.3');
    expect(query(first, transport, '+short', 'web.service.consul', 'SRV')).toBe('1 1 80 a.node.dc2.consul.');
    expect(query(first, transport, 'host.test')).toContain('status: REFUSED');
  }
  expect(await (await fetch(`${url}/resolve?name=web.service.consul`)).json()).toMatchObject({ Status: 3 });

  await start({
    GATEWAY_DNS_LISTEN: `127.0.0.1:${second}`,
    GATEWAY_DOMAIN: 'other',
    GATEWAY_DNS_RECURSORS: `127.0.0.1:${first}`,
  });
  expect(query(second, 'web.service.other')).toContain('status: NXDOMAIN');
  expect(query(second, '+short', 'web.service.consul')).toBe('10.1.2.3');
});

test("agents are verified with the system's CAs", async () => {
  const { url } = await start({ SSL_CERT_FILE: file('system.pem', ca.cert) }, httpsUrl);
  expect((await fetch(`${url}/v1/status/leader`)).status).toBe(200);
});

test('SIGHUP reloads the certificate and the CA, and keeps them if a file is broken', async () => {
  const install = async (name: string) => {
    const { cert, key } = await ca.issue(name);
    return { GATEWAY_TLS_CERT: file('gateway.pem', cert), GATEWAY_TLS_KEY: file('gateway.key', key) };
  };
  const gateway = await start(
    { ...(await install('old')), GATEWAY_NODES_CA: file('ca.pem', testCa().cert) },
    httpsUrl,
  );
  const probe = async () => {
    const socket = connect({ host: '127.0.0.1', port: gateway.port, ca: ca.cert });
    socket.write('GET /ready HTTP/1.1\r\nHost: localhost\r\n\r\n');
    const [head] = await once(socket, 'data');
    const { CN } = socket.getPeerCertificate().subject;
    socket.destroy();
    return `${CN} ${String(head).split(' ')[1]}`;
  };
  expect(await probe()).toBe('old 503');

  await install('new');
  file('ca.pem', ca.cert);
  gateway.process.kill('SIGHUP');
  await untilBothLog(gateway, 'certificates reloaded');
  await expect.poll(probe).toBe('new 200');

  file('gateway.key', 'truncated');
  gateway.process.kill('SIGHUP');
  await untilBothLog(gateway, 'reload failed');
  await expect.poll(probe).toBe('new 200');
});

test('each process exports metrics under its own instance ID', async () => {
  const collector = await startTraceCollector();
  onTestFinished(() => collector.stop());
  await start({ OTEL_EXPORTER_OTLP_ENDPOINT: collector.url, OTEL_METRIC_EXPORT_INTERVAL: '1000' });
  const instances = () => new Set(collector.bodies.join().match(/"service\.instance\.id".*?\}/g)).size;
  await expect.poll(instances).toBe(2);
});

test('the limit on blocking queries applies to all processes together', async () => {
  const { url } = await start({ GATEWAY_MUX: 'false', GATEWAY_MAX_BLOCKING_QUERIES: '6' });
  const index = await currentIndex(url, 'kv/0', TOKEN);
  const statuses: number[] = [];
  for (let i = 0; i < 40; i++)
    fetch(`${url}/v1/kv/${i}?index=${index}`, { headers }).then(
      ({ status }) => statuses.push(status),
      // The admitted ones end with the gateway.
      () => undefined,
    );
  await expect.poll(() => statuses.length).toBeGreaterThanOrEqual(34);
  expect(new Set(statuses)).toEqual(new Set([503]));
});
