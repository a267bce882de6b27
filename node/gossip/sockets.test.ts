/** Pools on real sockets, on loopback. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, it, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { eventuallyHolds } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { stallTolerantEnv } from '../../shared/testing/stall-tolerant-env.ts';
import { type TestPool, testConfig, testPool } from './testing/pool-fixture.ts';
import { createSocketTransport } from './transport.ts';
import type { GossipConfig } from './types.ts';

const running: TestPool[] = [];
const env = stallTolerantEnv();

afterEach(async () => {
  await Promise.all(running.splice(0).map(({ pool }) => pool.shutdown()));
});

async function started(name: string, overrides: Partial<GossipConfig> = {}): Promise<TestPool> {
  const member = testPool(testConfig(name, { bindAddress: '127.0.0.1', ...overrides }), env);
  running.push(member);
  await member.pool.start();
  return member;
}

const addressOf = ({ pool }: TestPool): string => `${pool.localMember().address}:${pool.localMember().port}`;

async function trio(overrides: Partial<GossipConfig> = {}): Promise<[TestPool, TestPool, TestPool]> {
  const a = await started('a', overrides);
  const b = await started('b', overrides);
  const c = await started('c', overrides);
  expect(await b.pool.join([addressOf(a)], true)).toBe(1);
  expect(await c.pool.join([addressOf(a)], true)).toBe(1);
  const all = { a: 'alive', b: 'alive', c: 'alive' };
  await eventuallyHolds(() => expect([a, b, c].map((pool) => pool.statuses())).toEqual([all, all, all]));
  return [a, b, c];
}

it('drops a packet addressed to port 0 without throwing', async () => {
  const transport = createSocketTransport(env.clock);
  const unheard = { onPacket: () => undefined, onStream: () => undefined, onError: () => undefined };
  await transport.bind('127.0.0.1', 0, unheard);
  expect(() => transport.sendPacket(Buffer.of(1), { host: '127.0.0.1', port: 0 })).not.toThrow();
  await transport.close();
});

describe('three pools on loopback', () => {
  it('join, exchange events, and detect a failure and a leave', async () => {
    const [a, b, c] = await trio();
    expect(b.named('member-join').sort()).toEqual(['a', 'b', 'c']);

    c.pool.fireEvent('consul:event:deploy', new TextEncoder().encode('v2'), false);
    await eventuallyHolds(() => {
      for (const pool of [a, b, c]) {
        const user = pool.events.filter((event) => event.kind === 'user');
        expect(user).toEqual([
          { kind: 'user', lTime: 1n, name: 'consul:event:deploy', payload: new TextEncoder().encode('v2') },
        ]);
      }
    });

    await c.pool.shutdown();
    await eventuallyHolds(() => {
      expect(a.statuses()).toEqual({ a: 'alive', b: 'alive', c: 'failed' });
      expect(b.statuses()).toEqual({ a: 'alive', b: 'alive', c: 'failed' });
    });
    expect(a.named('member-failed')).toEqual(['c']);

    await b.pool.leave();
    await eventuallyHolds(() => expect(a.statuses()).toEqual({ a: 'alive', b: 'left', c: 'failed' }));
    expect(b.pool.localMember().status).toBe('left');

    await a.pool.forceLeave('c', false);
    expect(a.statuses()).toEqual({ a: 'alive', b: 'left', c: 'left' });
    const texts = a.records.map((record) => `${record.name}: ${record.message}`);
    expect(texts).toContain('agent.server.serf.lan: serf: EventMemberJoin: c 127.0.0.1');
    expect(texts).toContain('agent.server.serf.lan: serf: EventMemberFailed: c 127.0.0.1');
    expect(texts).toContain('agent.server.serf.lan: serf: EventMemberLeave: b 127.0.0.1');
    expect(texts).toContain('agent.server.serf.lan: serf: EventMemberLeave (forced): c 127.0.0.1');
  });

  it('encrypt traffic and reject a member without the key', async () => {
    const key = Uint8Array.from({ length: 32 }, (_, i) => i);
    const [a] = await trio({ keys: [key] });
    expect(a.pool.stats().encrypted).toBe('true');
    const stranger = await started('x');
    await expect(stranger.pool.join([addressOf(a)], true)).rejects.toThrow(
      `1 error occurred:\n\t* Failed to join ${addressOf(a)}: Remote state is encrypted and encryption is not configured\n\n`,
    );
    expect(a.pool.members().map((member) => member.name)).not.toContain('x');
  });

  it('propagate tag changes', async () => {
    const [a, b, c] = await trio();
    b.pool.setTags({ role: 'consul', dc: 'dc1' });
    await eventuallyHolds(() => {
      for (const { pool } of [a, b, c])
        expect(pool.members().find((member) => member.name === 'b')?.tags).toEqual({
          role: 'consul',
          dc: 'dc1',
        });
    });
    expect(a.named('member-update')).toEqual(['b']);
  });
});

describe('errors', () => {
  it('a failed join names the address and cause', async () => {
    const a = await started('a');
    await expect(a.pool.join(['127.0.0.1:1'], true)).rejects.toThrow(
      '1 error occurred:\n\t* Failed to join 127.0.0.1:1: dial tcp 127.0.0.1:1: connect: connection refused\n\n',
    );
    await expect(a.pool.join(['127.0.0.1:1', '127.0.0.1:2'], true)).rejects.toThrow(
      /^2 errors occurred:\n\t\* /,
    );
  });

  it('a join succeeds if one of two addresses responds', async () => {
    const a = await started('a');
    const b = await started('b');
    expect(await b.pool.join(['127.0.0.1:1', addressOf(a)], true)).toBe(1);
  });

  it('a port in use rejects start with address, port and code', async () => {
    const holder = createServer();
    await new Promise<void>((resolve) => holder.listen(0, '127.0.0.1', resolve));
    const address = holder.address();
    const port = typeof address === 'object' && address !== null ? address.port : 0;
    const { pool } = testPool(testConfig('a', { bindPort: port }), env);
    await expect(pool.start()).rejects.toMatchObject({
      message: `Failed to start TCP listener on "127.0.0.1" port ${port}: listen tcp 127.0.0.1:${port}: bind: address already in use`,
      code: 'EADDRINUSE',
    });
    await new Promise((resolve) => holder.close(resolve));
  });
});

test('a wildcard transport sends packets to IPv4 peers, which keep their plain address', async () => {
  const transport = createSocketTransport(realEnv.clock);
  const sender = Promise.withResolvers<string>();
  const port = await transport.bind('0.0.0.0', 0, {
    onPacket: (_, from) => sender.resolve(from.host),
    onStream: () => undefined,
    onError: sender.reject,
  });
  transport.sendPacket(Uint8Array.of(1), { host: '127.0.0.1', port });
  expect(await sender.promise.finally(() => transport.close())).toBe('127.0.0.1');
});

test('a join contacts the other addresses while one name is still being resolved', async () => {
  const a = await started('a');
  const lookup = Promise.withResolvers<string[]>();
  const b = testPool(
    testConfig('b'),
    env,
    Object.assign(createSocketTransport(env.clock), { resolve: () => lookup.promise }),
  );
  running.push(b);
  await b.pool.start();
  const joined = b.pool.join(['slow.example', addressOf(a)], true);
  await eventuallyHolds(() => expect(a.statuses()).toHaveProperty('b'));
  lookup.reject(new Error('no such host'));
  expect(await joined).toBe(1);
});

test("a member that has taken a known member's address does not rejoin through itself", async () => {
  const folder = mkdtempSync(join(tmpdir(), 'rejoin-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [snapshotPath, [bindPort]] = [join(folder, 'local.snapshot'), await freePorts(1)];
  writeFileSync(snapshotPath, `alive: former 127.0.0.1:${bindPort}\n`);
  const { pool } = await started('a', { snapshotPath, bindPort });
  expect(await pool.rejoinFromSnapshot()).toBe(0);
});
