import { expect, test } from 'vitest';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { storeIdentity } from '../../state/cluster/cluster-identity.ts';
import { raiseClusterLevel } from '../../state/cluster/cluster-level.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { setObjects } from '../writes/acl-commands.ts';
import { TokenReaper } from './token-reaper.ts';

const token = (secret: string, Local: boolean, endMs?: number) => ({
  AccessorID: secret,
  SecretID: secret,
  Description: '',
  Local,
  ...(endMs !== undefined && { ExpirationTime: new Date(endMs).toISOString() }),
  CreateTime: new Date(new Harness().env.clock.nowMs()).toISOString(),
  Hash: '',
});

test.each([
  ['dc1', 'later,never'],
  ['dc2', 'global,later,never'],
])('expired tokens are reaped by the datacenter that owns them: %s', async (datacenter, left) => {
  const harness = new Harness();
  const { clock } = harness.env;
  const endMs = clock.nowMs() + 60_000;
  const tokens = [token('local', true, endMs), token('global', false, endMs)];
  harness.apply(
    setObjects('acl-tokens', ...tokens, token('later', true, endMs + 60_000), token('never', true)),
  );
  const before = harness.index;
  const reaper = new TokenReaper({
    ...fakeLeaderContext({ datacenter, primaryDatacenter: 'dc1', env: harness.env }),
    acl: { ...DEFAULT_CONFIG.acl, enabled: true },
    tables: () => harness.store.tables,
    propose: async (command) => harness.apply(command),
  });
  reaper.start();
  clock.advance(59_000);
  expect(harness.index).toBe(before);
  clock.advance(2000);
  const secrets = harness.store.tables.aclTokens.values().map(({ SecretID }) => SecretID);
  expect(secrets.join()).toBe(left);
  reaper.stop();
});

const DAY_MS = 86_400_000;

test.each([
  ['was set back', -DAY_MS, -7 * DAY_MS, DAY_MS],
  ['started before the creation of the cluster', 0, DAY_MS / 2, DAY_MS],
  ['may only have been suspended', 0, -7 * DAY_MS, 0],
])(
  'a jump forwards shifts a token only with evidence: the clock of a sole server %s',
  (_, firstJumpMs, foundedMs, shiftMs) => {
    const harness = new Harness();
    const [{ clock }, { tables }] = [harness.env, harness.store];
    raiseClusterLevel(tables, 6);
    storeIdentity(tables, { id: 'c', createdMs: clock.nowMs() + foundedMs, recoveries: 0, survivors: 0 });
    const reaper = new TokenReaper({
      ...fakeLeaderContext({ env: harness.env }),
      acl: { ...DEFAULT_CONFIG.acl, enabled: true },
      tables: () => tables,
      propose: async (command) => harness.apply(command),
    });
    reaper.start();
    clock.jump(firstJumpMs);
    const [CreateTime, endMs] = [new Date(clock.nowMs()).toISOString(), clock.nowMs() + 60_000];
    harness.apply(setObjects('acl-tokens', { ...token('t', true, endMs), CreateTime }));
    reaper.dates.issued(tables.aclTokens.get('t'));
    clock.advance(7000);
    clock.jump(DAY_MS);
    clock.advance(1000);
    expect(Date.parse(tables.aclTokens.get('t').ExpirationTime)).toBe(endMs + shiftMs);
  },
);
