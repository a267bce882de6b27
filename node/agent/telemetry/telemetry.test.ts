import { createSocket } from 'node:dgram';
import dns from 'node:dns';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { eventually, turns } from '../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import type { Config } from '../../config/config.ts';
import { Metrics } from '../../lib/metrics.ts';
import { counter, gauge, sample } from '../../lib/testing/metric-definitions.ts';
import { type Collector, tcpSender, udpSender } from './senders.ts';
import { startTelemetrySinks } from './sinks.ts';
import { MAX_PACKET_BYTES, StatsdLines } from './statsd-lines.ts';

const SETTINGS: Config['telemetry'] = {
  prefix: 'consul',
  disableHostname: false,
  filterDefault: true,
  prefixFilter: [],
  prometheusRetentionMs: 0,
  statsd: undefined,
  statsite: undefined,
  dogstatsd: undefined,
  dogstatsdTags: [],
};

/** Fake transports that record each packet as `kind host packet`. */
function recorder() {
  const sent: string[] = [];
  const sender = (kind: string) => (collector: Collector) => ({
    send: (packet: string) => void sent.push(`${kind} ${collector.host} ${packet}`),
    close: () => void sent.push(`${kind} closed`),
  });
  return { sent, transports: { udp: sender('udp'), tcp: sender('tcp') } };
}

test("flushes shortly after the first value, in each collector's format", () => {
  const { clock } = simulatedEnv(1);
  const { sent, transports } = recorder();
  const metrics = new Metrics({ hostname: 'h1' });
  const settings = {
    ...SETTINGS,
    statsd: { host: 's', port: 8125 },
    statsite: { host: 't', port: 8125 },
    dogstatsd: { host: 'd', port: 8125 },
    dogstatsdTags: ['env:prod', 'a b'],
  };
  const stop = startTelemetrySinks(settings, metrics, clock, silentLogger, transports);
  metrics.counter(counter('raft.apply')).add();
  metrics.counter(counter('raft.apply')).add(2);
  metrics.counter(counter('client.api.catalog_nodes'), { node: 'n1' }).add();
  metrics.gauge(gauge('raft.applied_index')).set(6);
  metrics.gauge(gauge('raft.applied_index')).set(7);
  metrics.sample(sample('http.GET.v1.kv._')).add(0.25);
  metrics.sample(sample('http.GET.v1.kv._')).add(1.5);
  clock.advance(99);
  expect(sent).toEqual([]);
  clock.advance(1);
  const plain =
    'consul.raft.apply:3.000000|c\nconsul.client.api.catalog_nodes.n1:1.000000|c\n' +
    'consul.h1.raft.applied_index:7.000000|g\n' +
    'consul.http.GET.v1.kv._:0.250000|ms\nconsul.http.GET.v1.kv._:1.500000|ms\n';
  const dog =
    'consul.raft.apply:3|c|#env:prod,a_b\nconsul.client.api.catalog_nodes:1|c|#env:prod,a_b,node:n1\n' +
    'consul.raft.applied_index:7.000000|g|#env:prod,a_b\n' +
    'consul.http.GET.v1.kv._:0.250000|ms|#env:prod,a_b\nconsul.http.GET.v1.kv._:1.500000|ms|#env:prod,a_b\n';
  expect(sent.splice(0)).toEqual([`udp s ${plain}`, `tcp t ${plain}`, `udp d ${dog}`]);
  clock.advance(1000);
  expect(sent).toEqual([]);
  metrics.counter(counter('last')).add();
  stop();
  expect(sent.filter((each) => each.includes('consul.last:'))).toHaveLength(3);
  expect(sent.filter((each) => each.endsWith('closed'))).toHaveLength(3);
});

test('without a collector nothing is collected', () => {
  const { sent, transports } = recorder();
  const { clock } = simulatedEnv(1);
  const metrics = new Metrics();
  startTelemetrySinks(SETTINGS, metrics, clock, silentLogger, transports)();
  metrics.counter(counter('a')).add();
  clock.advance(1000);
  expect(sent).toEqual([]);
});

test('packets hold whole lines and fit the network', () => {
  const lines = new StatsdLines({}, () => undefined);
  const metric = (name: string) => ({
    kind: 'counter' as const,
    name,
    plainName: name,
    labels: {},
    help: '',
  });
  for (let i = 0; i < 200; i++) lines.add(metric(`consul.name with:odd|signs.${'é'.repeat(10)}${i}`), 1);
  const packets = lines.take();
  expect(packets.length).toBeGreaterThan(5);
  for (const packet of packets) {
    expect(Buffer.byteLength(packet)).toBeLessThanOrEqual(MAX_PACKET_BYTES);
    expect(packet).toMatch(/^(?:consul\.name_with_odd_signs\.é{10}\d+:1\.000000\|c\n)+$/);
  }
  expect(packets.join('').split('\n')).toHaveLength(201);
  expect(lines.take()).toEqual([]);
});

test('limits the samples per flush', () => {
  const lines = new StatsdLines({}, () => undefined);
  const metric = { kind: 'sample', name: 'a', plainName: 'a', labels: {}, help: '' } as const;
  for (let i = 0; i < 10_000; i++) lines.add(metric, 1);
  expect(lines.take().join('').split('\n')).toHaveLength(8193);
});

test('packets arrive over UDP', async () => {
  const server = createSocket('udp4');
  server.bind(0, '127.0.0.1');
  await once(server, 'listening');
  const sender = udpSender({ host: '127.0.0.1', port: server.address().port }, realEnv.clock, silentLogger);
  const arrived: string[] = [];
  server.on('message', (packet) => arrived.push(String(packet)));
  // Packets sent before the socket is ready are dropped.
  const first = await eventually(() => {
    sender.send('a:1|c\n');
    return arrived[0];
  });
  expect(first).toBe('a:1|c\n');
  sender.close();
  sender.send('no listener');
  server.close();
});

test('sends over TCP and reconnects after a collector outage', async () => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = server.address();
  if (address === null || typeof address === 'string') throw new Error('no port');
  const { clock } = simulatedEnv(1);
  const sender = tcpSender({ host: '127.0.0.1', port: address.port }, clock, silentLogger);
  const arrived: string[] = [];
  server.on('connection', (socket) =>
    socket.once('data', (chunk) => {
      arrived.push(String(chunk));
      socket.destroy();
    }),
  );
  await eventually(() => {
    clock.advance(1000);
    sender.send('a:1|c\n');
    return arrived.length === 2;
  });
  for (const text of arrived) expect(text).toContain('a:1|c\n');
  sender.close();
  server.close();
});

test('a statsd name that does not resolve is logged and retried', async () => {
  const { clock } = simulatedEnv(1);
  let isKnown = false;
  const lookup = vi.spyOn(dns, 'lookup').mockImplementation((host, _family, done) => {
    const error = host === 'statsd.invalid' && !isKnown ? new Error('ENOTFOUND') : null;
    process.nextTick(done, error, '127.0.0.1', 4);
  });
  const received: string[] = [];
  const collector = createSocket('udp4', (packet) => received.push(String(packet)));
  await once(collector.bind(0, '127.0.0.1'), 'listening');
  const warn = vi.fn();
  const sender = udpSender({ host: 'statsd.invalid', port: collector.address().port }, clock, {
    ...silentLogger,
    warn,
  });
  onTestFinished(() => {
    lookup.mockRestore();
    sender.close();
    collector.close();
  });
  sender.send('lost');
  await turns(2);
  sender.send('lost');
  expect(warn).toHaveBeenCalledOnce();
  isKnown = true;
  clock.advance(5000);
  await eventually(() => {
    sender.send('a:1|c');
    return received.includes('a:1|c');
  });
});
