import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { eventually } from '../testing/eventually.ts';
import { registerMetricsExport } from './telemetry-export.ts';

interface Sent {
  readonly path: string | undefined;
  readonly key: unknown;
  readonly body: unknown;
}
const INTERVAL_MS = 10_000;
const sent: Sent[] = [];
let status = 200;
const collector = http.createServer(async (request, response) => {
  let text = '';
  for await (const chunk of request) text += chunk;
  sent.push({ path: request.url, key: request.headers['x-key'], body: JSON.parse(text) });
  response.writeHead(status).end('{}');
});

beforeEach(async () => {
  await new Promise<void>((resolve) => collector.listen(0, '127.0.0.1', resolve));
  vi.stubEnv('OTEL_EXPORTER_OTLP_ENDPOINT', `http://127.0.0.1:${(collector.address() as AddressInfo).port}/`);
  vi.stubEnv('OTEL_EXPORTER_OTLP_HEADERS', 'x-key=a%20b,other=c');
  vi.stubEnv('OTEL_METRIC_EXPORT_INTERVAL', String(INTERVAL_MS));
  // The interval also limits each export, so a short real one would cause timeouts on a busy machine.
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  collector.close();
  collector.closeAllConnections();
});

/** Advances by one interval at a time. The reader skips those in which an export is still in flight. */
const exportMoreThan = (count: number) =>
  eventually(() => {
    if (sent.length <= count) vi.advanceTimersByTime(INTERVAL_MS);
    return sent.length > count;
  });

test('exports metrics periodically and on shutdown, and reports repeated failures once', async () => {
  const errors: string[] = [];
  let requests = 0;
  const stop = await registerMetricsExport(
    'gw',
    'h:1',
    () => [
      {
        name: 'requests',
        unit: 'things',
        help: 'Answers.',
        kind: 'sum',
        label: 'code',
        values: [['2xx', ++requests]],
      },
      { name: 'open', unit: 'things', help: 'Open.', kind: 'gauge', label: '', values: [['', 3]] },
    ],
    (reason) => errors.push(reason),
  );
  await exportMoreThan(0);
  expect(sent[0]).toMatchObject({
    path: '/v1/metrics',
    key: 'a b',
    body: {
      resourceMetrics: [
        {
          resource: {
            attributes: expect.arrayContaining([
              { key: 'service.name', value: { stringValue: 'gw' } },
              { key: 'service.instance.id', value: { stringValue: 'h:1' } },
            ]),
          },
          scopeMetrics: [
            {
              metrics: [
                {
                  name: 'requests',
                  sum: {
                    aggregationTemporality: 2,
                    isMonotonic: true,
                    dataPoints: [{ attributes: [{ key: 'code', value: { stringValue: '2xx' } }] }],
                  },
                },
                { name: 'open', gauge: { dataPoints: [{ asDouble: 3, attributes: [] }] } },
              ],
            },
          ],
        },
      ],
    },
  });
  status = 400;
  const failures = sent.length;
  await exportMoreThan(failures + 2);
  expect(errors).toHaveLength(1);
  status = 200;
  const before = sent.length;
  await stop();
  expect(sent.length).toBeGreaterThan(before);
});
