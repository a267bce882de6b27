import dgram from 'node:dgram';
import { once } from 'node:events';
import { afterEach, describe, expect, test } from 'vitest';
import { LookupCounter } from '../../../shared/consumers/lookup-counter.ts';
import { buildQuery, plainAnswer } from '../../../shared/dns/testing/fake-catalog.ts';
import { realEnv } from '../../../shared/env.ts';
import { createLogger, type LogLevel, type LogRecord } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import type { Config } from '../../config/config.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { Metrics } from '../../lib/metrics.ts';
import { catalogRegister } from '../../rpc/endpoints.ts';
import { registration, service } from '../../server/testing/samples.ts';
import { TestCluster } from '../../server/testing/test-cluster.ts';
import { startAgentDns } from './agent-dns.ts';

const opened: { close(): Promise<unknown> }[] = [];
afterEach(async () => {
  for (const each of opened.splice(0).toReversed()) await each.close();
});

/** Starts a server with DNS. */
async function start(changes: Partial<Config> = {}) {
  const cluster = new TestCluster();
  opened.push({ close: () => cluster.stop() });
  const metrics = new Metrics();
  const { server } = await cluster.addServer('n1', { ...changes, bootstrap: true, metrics });
  const [port = 0] = await freePorts(1);
  const config: Config = {
    ...DEFAULT_CONFIG,
    ...changes,
    dnsAddresses: ['127.0.0.1'],
    ports: { ...DEFAULT_CONFIG.ports, dns: port },
  };
  const logged: LogRecord[] = [];
  const shown = { token: '', level: 'INFO' as LogLevel };
  const sink = { wants: (level: LogLevel) => level === shown.level, write: (r: LogRecord) => logged.push(r) };
  const log = createLogger('agent', [sink], realEnv.clock.nowMs);
  const counter = new LookupCounter(realEnv.clock);
  const open = () => startAgentDns(config, server, () => shown.token, realEnv, metrics, log, counter);
  const dns = await open();
  if (dns === undefined) throw new Error('no DNS');
  opened.push(dns);
  await cluster.leader();
  return {
    config,
    counter,
    dns,
    logged,
    metrics,
    open,
    port,
    shown,
    register: (name: string, address: string, token = '', id = name, meta = {}) =>
      eventually(() =>
        server.write(
          catalogRegister,
          registration('a', { Service: service(id, name, { Address: address, Meta: meta }) }),
          {
            datacenter: '',
            token,
          },
        ),
      ),
    ask: async (name: string) => {
      const { answers, rcode } = plainAnswer(await exchange(port, buildQuery(name, 'A')));
      return answers.length === 0 ? rcode : answers.join();
    },
  };
}

function exchange(port: number, query: Uint8Array): Promise<Uint8Array> {
  const socket = dgram.createSocket('udp4');
  const answered = Promise.withResolvers<Uint8Array>();
  socket.on('message', answered.resolve);
  socket.on('error', answered.reject);
  socket.send(query, port, '127.0.0.1');
  return answered.promise.finally(() => socket.close());
}

describe('DNS queries', () => {
  test('see a change as soon as it is acknowledged', async () => {
    const { ask, counter, metrics, register } = await start();
    expect(await ask('web.service.consul')).toBe('NXDOMAIN');
    for (let i = 1; i <= 30; i++) {
      await register('web', `10.0.0.${i}`);
      const answers = await Promise.all(Array.from({ length: 4 }, () => ask('web.service.consul')));
      expect(new Set(answers)).toEqual(new Set([`web.service.consul. 0 A 10.0.0.${i}`]));
    }
    expect(await ask('web.service.dc9.consul')).toBe('NXDOMAIN');
    const queries = () =>
      metrics.totals().find(({ metric }) => metric.name === 'consul.health.service.query.all');
    await eventually(() => (queries()?.value ?? 0) >= 121);
    await expect
      .poll(() =>
        counter
          .due()
          .map(({ name, datacenter, address, count }) => `${name} ${datacenter} ${address} ${count}`)
          .sort(),
      )
      .toEqual(['web dc1 127.0.0.1 121', 'web dc9 127.0.0.1 1']);
  });

  test("apply the ACLs of the agent's token", async () => {
    const tokens = { ...DEFAULT_CONFIG.acl.tokens, initialManagement: 'root' };
    const acl = { ...DEFAULT_CONFIG.acl, enabled: true, defaultPolicy: 'deny' as const, tokens };
    const { ask, register, shown } = await start({ acl });
    await register('web', '10.0.0.1', 'root');
    expect(await ask('web.service.consul')).toBe('NXDOMAIN');
    shown.token = 'root';
    expect(await ask('web.service.consul')).toContain('10.0.0.1');
  });

  test('apply reloaded settings, report metrics and follow the log level', async () => {
    const { ask, config, dns, logged, metrics, register, shown } = await start();
    await register('web', '10.0.0.1');
    await dns.reload({ ...config, dns: { ...config.dns, serviceTtlMs: { web: 7000 } } });
    await eventually(async () => (await ask('web.service.consul')).includes(' 7 A '), 'the other TTL');
    await eventually(() => metrics.report().Samples.some(({ Name }) => Name === 'consul.dns.domain_query'));
    shown.level = 'DEBUG';
    await eventually(async () => {
      await ask('web.service.consul');
      return logged.some(({ fields, name }) => name === 'agent.dns' && fields.name === 'web.service.consul.');
    }, 'a line about a question');
  });

  test('detect an address that is already in use', async () => {
    const { open, port } = await start();
    await expect(open()).rejects.toThrow(`udp 127.0.0.1:${port}: bind: address already in use`);
  });
});

test('a reload warns that a new locality needs a restart, not that it is missing', async () => {
  const { config, dns, logged, shown } = await start();
  shown.level = 'WARN';
  const locality = { region: 'eu', zone: 'a' };
  await dns.reload({ ...config, locality, dns: { ...config.dns, localityAwareLookup: 'always' } });
  expect(logged.map(({ message }) => message).filter((message) => message.includes('locality'))).toEqual([
    'a changed locality takes effect only after a restart',
  ]);
});

test('resolves the name of a recursor at the start and at a reload', async () => {
  await using first = dgram.createSocket('udp4');
  await using second = dgram.createSocket('udp4');
  const asked = new Set<dgram.Socket>();
  for (const socket of [first, second]) {
    socket.on('message', (query, from) => {
      asked.add(socket);
      query[2] |= 0x80;
      socket.send(query, from.port, from.address);
    });
    await once(socket.bind(0, '127.0.0.1'), 'listening');
  }
  const { config, dns, port } = await start({ recursors: [`localhost:${first.address().port}`] });
  const reaches = (socket: dgram.Socket) =>
    exchange(port, buildQuery('example.test', 'A')).then(() => asked.has(socket));
  expect(await reaches(first)).toBe(true);
  await dns.reload({ ...config, recursors: [`localhost:${second.address().port}`] });
  await eventually(() => reaches(second));
});
