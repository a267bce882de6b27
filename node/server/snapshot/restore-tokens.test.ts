import { expect, test } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { AgentTokens } from '../../acl/agent-tokens.ts';
import { initialTokens } from '../../acl/initial-tokens.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { bootstrapIndex, linked, POLICIES, tokenBySecret, withName } from '../../state/acl.ts';
import { deleteObjects, setObjects } from '../commands/acl-commands.ts';
import { initializeAcls } from '../leader/acl-start.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { writeArchive } from './archive-writer.ts';
import { RestoreRun } from './restore-run.ts';

const KINDS = ['Management', 'Agent', 'Gateway', 'Discovery'];
const ALL = ['global-management', 'agents', 'gateways', 'discovery'];
const WITHOUT_DISCOVERY = [...ALL.slice(0, 3), undefined];
let seed = 0;

/** Clusters with the same `files` have the same secrets. */
async function cluster(files, { level = 8, enabled = true } = {}) {
  const harness = new Harness();
  harness.apply(levelRaised({ level }));
  const env = { ...harness.env, random: simulatedEnv(++seed).random };
  const secrets = Object.fromEntries(KINDS.map((kind) => [`initial${kind}`, files + kind]));
  const tables = () => harness.store.tables;
  const parts = {
    ...fakeLeaderContext({ datacenter: 'dc1', primaryDatacenter: 'dc1', env }),
    acl: { ...DEFAULT_CONFIG.acl, enabled },
    agentTokens: new AgentTokens({ ...DEFAULT_CONFIG.acl.tokens, ...secrets }),
    tables,
    propose: async (command) => harness.apply({ ...command, nowMs: env.clock.nowMs() }),
  };
  await initializeAcls(parts);
  const token = (kind, of = files) => tokenBySecret(tables(), of + kind);
  const policy = () => withName(tables(), POLICIES, 'discovery');
  return {
    harness,
    tables,
    token,
    policies: (of = files) =>
      KINDS.map(
        (kind) =>
          token(kind, of) &&
          linked(tables(), POLICIES, token(kind, of).Policies)
            .map(({ Name }) => Name)
            .join(),
      ),
    revoke: (kind = 'Discovery') => harness.apply(deleteObjects('acl-tokens', token(kind).AccessorID)),
    editToken: (fields, kind = 'Discovery') =>
      harness.apply(setObjects('acl-tokens', { ...token(kind), ...fields })),
    editPolicy: (fields) => harness.apply(setObjects('acl-policies', { ...policy(), ...fields })),
    /** @returns the settings that need a manual step */
    async restore(source, restored = () => initializeAcls(parts)) {
      const state = await source.harness.snapshot();
      const run = new RestoreRun({
        ...parts,
        log: silentLogger,
        levels: { level, require() {} },
        maxValueBytes: 1,
        restored,
        initialTokens: () => initialTokens(secrets),
      });
      const meta = { index: source.harness.index, term: 1, peers: [], configurationIndex: 1, timeMs: 0 };
      const steps = await run.restore(writeArchive({ ...meta, chunks: () => streamOf(state), release() {} }));
      return steps.map((step) => /initial_(\w+)/.exec(step)[1]);
    },
  };
}

test("both installations' tokens work after every restore, even if the leader does nothing more", async () => {
  const [a, b, c] = [await cluster('a', { level: 7 }), await cluster('b'), await cluster('c')];
  for (const source of [c, a, a]) expect(await b.restore(source, async () => {})).toEqual([]);
  expect([b.policies(), b.policies('a')]).toEqual([ALL, ALL]);
  expect(b.tables().aclPolicies.values()).toEqual(a.tables().aclPolicies.values());
  expect(await c.restore(b)).toEqual([]);
  expect(['a', 'b', 'c'].map((files) => c.policies(files))).toEqual([ALL, ALL, ALL]);
});

test.each([
  ['the snapshot has revoked its counterpart', (a) => a.revoke()],
  ['its counterpart has lost the policy', (a) => a.editToken({ Policies: [] })],
  ['the restored policy has other rules', (a) => a.editPolicy({ Rules: 'acl = "write"' })],
  ['the restored policy has other datacenters', (a) => a.editPolicy({ Datacenters: ['dc2'] })],
  ['the snapshot lacks the policy', (a) => a.editPolicy({ Name: 'other' })],
  ['its own policy was narrowed', (_, b) => b.editPolicy({ Rules: '' })],
  ['it has other grants', (_, b) => b.editToken({ ServiceIdentities: [{ ServiceName: 'web' }] })],
  [
    'its accessor is taken',
    (a, b) => a.editToken({ AccessorID: b.token('Discovery').AccessorID, SecretID: 'x' }),
  ],
])('a token needs a manual step if %s', async (_, prepare) => {
  const [a, b] = [await cluster('a'), await cluster('b')];
  prepare(a, b);
  expect(await b.restore(a)).toEqual(['discovery']);
  expect(b.policies()).toEqual(WITHOUT_DISCOVERY);
  expect(b.tables().aclPolicies.values()).toEqual(a.tables().aclPolicies.values());
});

test.each([[['Discovery']], [KINDS]])(
  'servers from outdated files do not revive the rotated tokens %j',
  async (kinds) => {
    const [lost, rebuilt] = [await cluster('a', { level: 7 }), await cluster('a')];
    for (const kind of kinds) {
      lost.editToken({ AccessorID: kind, SecretID: `new${kind}` }, kind);
      lost.revoke(kind);
    }
    expect(await rebuilt.restore(lost)).toHaveLength(kinds.length);
    expect(kinds.filter((kind) => rebuilt.token(kind))).toEqual([]);
  },
);

test.each([true, false])('deleted tokens stay deleted (snapshot with ACLs: %s)', async (enabled) => {
  const [a, b] = [await cluster('a', { enabled }), await cluster('b')];
  b.revoke();
  expect(await b.restore(a)).toEqual([]);
  expect(b.policies()).toEqual(WITHOUT_DISCOVERY);
  b.revoke('Management');
  await b.restore(a);
  expect(b.token('Management')).toBeUndefined();
  expect(bootstrapIndex(b.tables())).toBeGreaterThan(0);
});

test('an expired token is neither carried nor reported', async () => {
  const b = await cluster('b');
  b.editToken({ ExpirationTime: new Date(0).toISOString() });
  expect(await b.restore(await cluster('a'))).toEqual([]);
  expect(b.policies()).toEqual(WITHOUT_DISCOVERY);
});
