import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { context, propagation, trace } from '@opentelemetry/api';
import { afterEach, expect, test, vi } from 'vitest';
import { silentLogger } from '../log.ts';
import { startTelemetry } from './start-telemetry.ts';

afterEach(() => {
  vi.unstubAllEnvs();
  for (const api of [context, propagation, trace]) api.disable();
});

/** Exports one span and one metric. `URL` in a value stands for the collector. */
async function exported(variables: Record<string, string>) {
  const [requests, bodies, logged]: [string[], string[], string[]] = [[], [], []];
  const collector = createServer(async (request, response) => {
    requests.push(`${request.url} ${request.headers['content-type']}`);
    bodies.push(await text(request));
    response.end();
  }).listen(0, '127.0.0.1');
  await once(collector, 'listening');
  const url = `http://127.0.0.1:${(collector.address() as AddressInfo).port}`;
  for (const [name, value] of Object.entries({ EXPORTER_OTLP_ENDPOINT: 'URL', ...variables }))
    vi.stubEnv(`OTEL_${name}`, value.replace('URL', url));
  const record = (message: string) => void logged.push(message);
  const flush = await startTelemetry(
    'default-name',
    'i',
    { ...silentLogger, warn: record, error: record },
    () => [{ name: 'm', unit: 'u', help: '', kind: 'gauge', label: '', values: [['', 1]] }],
  );
  trace.getTracer('test').startSpan('span').end();
  await flush();
  collector.close();
  return { requests: requests.sort(), bodies, logged };
}

test('takes the protocol, service name and attributes from the environment', async () => {
  const { requests, bodies } = await exported({
    EXPORTER_OTLP_PROTOCOL: 'http/protobuf',
    SERVICE_NAME: 'edge',
    RESOURCE_ATTRIBUTES: 'team=core%20infra',
  });
  expect(requests).toEqual(['/v1/metrics application/x-protobuf', '/v1/traces application/x-protobuf']);
  for (const body of bodies) {
    expect(body).toMatch(/service\.name.{4}edge/s);
    expect(body).toContain('core infra');
  }
});

test.each([
  [{ SDK_DISABLED: 'TRUE' }, [], []],
  [{ TRACES_EXPORTER: 'none' }, ['/v1/metrics application/json'], []],
  [{ EXPORTER_OTLP_ENDPOINT: '', EXPORTER_OTLP_TRACES_ENDPOINT: 'URL/t' }, ['/t application/json'], []],
  [
    { METRICS_EXPORTER: 'none', EXPORTER_OTLP_PROTOCOL: 'grpc' },
    ['/v1/traces application/json'],
    [expect.stringContaining('unsupported OTLP protocol')],
  ],
  [
    { EXPORTER_OTLP_METRICS_ENDPOINT: 'no url' },
    ['/v1/traces application/json'],
    ['OpenTelemetry export is disabled'],
  ],
])('with %j', async (variables, requests, logged) => {
  expect(await exported(variables)).toMatchObject({ requests, logged });
});
