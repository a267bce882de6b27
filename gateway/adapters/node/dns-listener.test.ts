import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { buildQuery, plainAnswer } from '../../../shared/dns/testing/fake-catalog.ts';
import { framePrefix } from '../../../shared/node/dns/tcp-frames.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import type { GatewaySettings } from '../../settings.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { openTestApp } from '../../testing/harness.ts';
import { openDnsListener } from './dns-listener.ts';

const QUERY = buildQuery('web.service.consul', 'A');
const TWO_EVER = { perSecond: 0.001, burst: 2 };

async function overUdp(port: number): Promise<Buffer> {
  const socket = createSocket('udp4');
  onTestFinished(() => void socket.close());
  socket.send(QUERY, port, '127.0.0.1');
  return (await once(socket, 'message'))[0];
}

async function overTcp(port: number): Promise<Buffer> {
  const socket = connect(port, '127.0.0.1').end(Buffer.concat([framePrefix(QUERY.length), QUERY]));
  return Buffer.concat(await socket.toArray()).subarray(2);
}

describe.each([
  ['UDP', overUdp],
  ['TCP', overTcp],
])('DNS over %s', (_, send) => {
  async function setUp(changes: Partial<GatewaySettings>) {
    const pool = await FakePool.start(['s1']);
    const dnsListen = { host: '127.0.0.1', port: 0 };
    const gateway = await openTestApp(pool, { dnsListen, dnsToken: 'dns', datacenter: 'dc1', ...changes });
    const server = await openDnsListener(gateway);
    onTestFinished(async () => {
      await server?.close();
      await gateway.stop();
      await pool.stop();
    });
    return { gateway, pool, lookUp: async () => plainAnswer(await send(server?.addresses[0]?.port ?? 0)) };
  }

  test('is refused beyond the limit per address, with a reply that cannot amplify traffic', async () => {
    const { gateway, lookUp } = await setUp({ addressLimit: TWO_EVER });
    expect([(await lookUp()).rcode, (await lookUp()).rcode]).toEqual(['NXDOMAIN', 'NXDOMAIN']);
    const { rcode, bytes, message } = await lookUp();
    expect([rcode, message.id, message.questions.length, bytes.length]).toEqual([
      'REFUSED',
      0x1234,
      1,
      QUERY.length,
    ]);
    expect(gateway.counters.limited.get('address')).toBe(1);
  });

  test('shares the limit of its token with HTTP', async () => {
    const { gateway, lookUp } = await setUp({ tokenLimit: TWO_EVER });
    const read = async () => (await gateway.app.request('/v1/catalog/nodes?token=dns')).status;
    expect([await read(), (await lookUp()).rcode]).toEqual([200, 'NXDOMAIN']);
    expect([await read(), (await lookUp()).rcode]).toEqual([429, 'REFUSED']);
  });

  test('counts toward the requests in flight, and gets SERVFAIL beyond their limit', async () => {
    const { gateway, lookUp, pool } = await setUp({ maxInFlight: 1 });
    let release: (() => void) | undefined;
    pool.override = (_node, _request, response) => {
      release = () => response.end('[]');
      return true;
    };
    const held = lookUp();
    await eventually(() => release !== undefined, 'the lookup to reach the agent');
    expect((await lookUp()).rcode).toBe('SERVFAIL');
    expect((await gateway.app.request('/v1/catalog/nodes')).status).toBe(503);
    release?.();
    expect((await held).rcode).toBe('NXDOMAIN');
    expect(gateway.inFlight.total()).toBe(0);
  });
});
