import { expect, test } from 'vitest';
import { noKnownServers } from '../../shared/errors.ts';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { AuthorizerCache, type ResolvedToken } from './authorizer-cache.ts';
import { has, reading } from './caller.ts';
import { createRemoteTokens, createUnreplicatedTokens, type DownPolicy } from './remote-tokens.ts';

const READER: ResolvedToken = {
  accessor: 'reader',
  isLocal: false,
  grants: [{ ID: 'p', Name: 'p', Rules: 'operator = "read"' }],
};
const unreachable = () => Promise.reject(noKnownServers());

function setUp(downPolicy: DownPolicy = 'extend-cache', create = createRemoteTokens) {
  const { clock } = simulatedEnv(1);
  const server = { lookups: 0, respond: async (): Promise<ResolvedToken | null> => READER };
  const callers = create({
    defaultPolicy: 'deny',
    downPolicy,
    tokenTtlMs: 30_000,
    policyTtlMs: 30_000,
    roleTtlMs: 0,
    fetchToken: () => {
      server.lookups++;
      return server.respond();
    },
    authorizers: new AuthorizerCache('dc1', 'deny'),
    clock,
    log: silentLogger,
  });
  const canRead = async () => has(await callers('secret'), reading('operator'));
  return { callers, canRead, clock, server };
}

test('a policy edit and a deletion take effect after one second', async () => {
  const { canRead, clock, server } = setUp();
  expect(await canRead()).toBe(true);
  server.respond = async () => ({ ...READER, grants: [] });
  await clock.advanceAsync(1000);
  expect(await canRead()).toBe(false);
  server.respond = async () => null;
  await clock.advanceAsync(1000);
  await expect(canRead()).rejects.toThrow('ACL not found');
});

test('a busy token is revalidated twice a second without delaying requests', async () => {
  const { callers, canRead, clock, server } = setUp();
  await canRead();
  for (let i = 0; i < 50; i++) {
    await clock.advanceAsync(100);
    expect(callers('secret')).not.toBeInstanceOf(Promise);
  }
  expect(server.lookups).toBe(11);
});

test.each([
  ['deny', false],
  ['extend-cache', true],
] as const)('down_policy %s applies only after the TTL', async (policy, isAllowed) => {
  const { canRead, clock, server } = setUp(policy);
  await canRead();
  server.respond = unreachable;
  await clock.advanceAsync(29_999);
  expect(await canRead()).toBe(true);
  await clock.advanceAsync(1);
  expect(await canRead()).toBe(isAllowed);
});

test('an unresponsive server delays requests for one second only', async () => {
  const { callers, canRead, clock, server } = setUp();
  await canRead();
  server.respond = () => new Promise(() => undefined);
  await clock.advanceAsync(5000);
  const waiting = canRead();
  await clock.advanceAsync(1000);
  expect(await waiting).toBe(true);
  expect(callers('secret')).not.toBeInstanceOf(Promise);
});

test('an unreplicated token is accepted only while the primary datacenter confirms it', async () => {
  const { canRead, clock, server } = setUp('allow', createUnreplicatedTokens);
  expect(await canRead()).toBe(true);
  for (const respond of [unreachable, async () => null, async () => ({ ...READER, endsMs: clock.nowMs() })]) {
    server.respond = respond;
    await expect(canRead()).rejects.toThrow('ACL not found');
  }
});

test('a token expires during an outage', async () => {
  const { canRead, clock, server } = setUp();
  server.respond = async () => ({ ...READER, endsMs: clock.nowMs() + 100 });
  expect(await canRead()).toBe(true);
  server.respond = unreachable;
  await clock.advanceAsync(100);
  await expect(canRead()).rejects.toThrow('ACL not found');
});
