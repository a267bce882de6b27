import { createPrivateKey, X509Certificate } from 'node:crypto';
import { beforeEach, expect, test, vi } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { leafQuery, readRoots } from '../rpc/connect-certificates.ts';
import { connectCaConfiguration, connectCaRoots } from '../rpc/endpoints.ts';
import { generateBuiltInCa, newBuiltInCa } from '../tls/authority.ts';
import { certificatesIn } from '../tls/credentials.ts';
import { isServiceCertificate, serviceOfUri } from '../tls/spiffe.ts';
import { configureCa, maintainCa, signServiceLeaf } from './connect-ca.ts';
import { caCreated } from './endpoints/connect.ts';
import { Harness, streamOf } from './testing/harness.ts';

const HOUR_MS = 3_600_000;
const YEAR_MS = 8760 * HOUR_MS;
let harness: Harness;
let nowMs: number;
let aheadMs: { agent: number; leader: number };
const envOf = (host) => ({
  clock: { nowMs: () => nowMs + aheadMs[host], monotonicMs: () => nowMs },
  random: { next: () => 0.5 },
});
const env = envOf('agent');
const ca = {
  clockGuard: { trustedNowMs: () => nowMs },
  env: envOf('leader'),
  caConfig: { ClusterID: 'one', LeafCertTTL: '2h' },
  datacenter: 'dc1',
  log: silentLogger,
  newAuthority: generateBuiltInCa,
  tables: () => harness.store.tables,
  propose: async (command) => harness.apply(command),
};
/** Blocking reads time out at once. */
const backend = {
  async read(endpoint, args, { waitMs = 0 }) {
    nowMs += waitMs;
    return { meta: { index: harness.index }, value: harness.value(endpoint, args) };
  },
  write: (_, { publicKey, service }) => signServiceLeaf(ca, service, publicKey),
};
const roots = () => harness.value(connectCaRoots, {});
const configure = (Config, rest = {}) =>
  configureCa(ca, { Provider: 'consul', Config, State: null, ForceWithoutCrossSigning: false, ...rest });
const leafOf = async (service) => (await leafQuery(backend, env, service)({})).value;
const restore = async () => harness.machine.restore(streamOf(await harness.snapshot()));

beforeEach(async () => {
  harness = new Harness().raiseLevel();
  nowMs = Date.UTC(2026, 0, 1);
  aheadMs = { agent: 0, leader: 0 };
  await maintainCa(ca);
});

test('a cluster keeps its first CA', async () => {
  harness.apply(caCreated({ authority: newBuiltInCa({ clusterId: 'two', nowMs, config: {} }) }));
  await restore();
  const { ActiveRootID, Roots, TrustDomain } = roots();
  const root = new X509Certificate(Roots[0].RootCert);
  expect(TrustDomain).toBe('one.consul');
  expect(root.fingerprint.toLowerCase()).toBe(ActiveRootID);
  expect(root.subjectAltName).toBe('URI:spiffe://one.consul');
  expect(Roots).toMatchObject([{ Active: true, NotAfter: '2035-12-30T00:00:00Z', CreateIndex: 12 }]);
});

test('reading the roots fails if no CA appears', async () => {
  harness = new Harness();
  await expect(readRoots(backend, {})).rejects.toThrow('CA has not finished initializing');
});

test.each([
  [{}, { Provider: 'vault' }, 'unknown CA provider "vault"'],
  [{}, { State: { a: 'b' } }, 'Provider State is read-only'],
  [{ private_key: 'mine' }, {}, 'PrivateKey cannot be replaced'],
  [{ LeafCertTTL: '5m' }, {}, 'must be greater or equal than 1h0m0s'],
  [{ RootCertTTL: '1h' }, {}, 'must not be shorter'],
  [{ PrivateKeyType: 'dsa' }, {}, "either 'ec' or 'rsa'"],
  [{ PrivateKeyType: 'rsa', PrivateKeyBits: 256 }, {}, '2048 or 4096'],
])('the configuration %j %j is rejected', async (config, rest, message) => {
  await expect(configure(config, rest)).rejects.toThrow(message);
  expect(harness.value(connectCaConfiguration, {}).Config).toMatchObject({ LeafCertTTL: '2h' });
});

test('a configuration with the same key algorithm keeps the root and the provider state', async () => {
  const [before, State] = [roots(), { foo: 'bar' }];
  await configure({ test_state: State });
  await configure({ LeafCertTTL: 3600e9, PrivateKeyType: 'ec' }, { State });
  expect(roots()).toEqual(before);
  expect(harness.value(connectCaConfiguration, {})).toMatchObject({ State });
  expect((await leafOf('web')).ValidBefore).toBe('2026-01-01T01:00:00Z');
});

test.each(['web', 'server.dc1.consul', "it's a/b, é"])(
  'the leaf of %s identifies only that service',
  async (name) => {
    const leaf = await leafOf(name);
    const certificate = new X509Certificate(leaf.CertPEM);
    expect(certificate.verify(new X509Certificate(roots().Roots[0].RootCert).publicKey)).toBe(true);
    expect(certificate.checkPrivateKey(createPrivateKey(leaf.PrivateKeyPEM))).toBe(true);
    expect(certificate.checkHost('server.dc1.consul')).toBeUndefined();
    expect(isServiceCertificate(certificate.subjectAltName)).toBe(true);
    expect(serviceOfUri(leaf.ServiceURI)).toBe(name);
  },
);

test('a watched leaf is renewed before it expires', async () => {
  const query = leafQuery(backend, env, 'web');
  const first = await query({});
  const blocking = { minIndex: first.meta.index, waitMs: HOUR_MS };
  expect(await query(blocking)).toEqual(first);
  const renewed = await query(blocking);
  expect(renewed.meta.index).toBeGreaterThan(first.meta.index);
  expect(renewed.value.PrivateKeyPEM).not.toBe(first.value.PrivateKeyPEM);
  expect(Date.parse(first.value.ValidBefore) - nowMs).toBeGreaterThan(HOUR_MS / 2);
});

test('a new key algorithm adds a cross-signed root, and the old one is removed after three days', async () => {
  await configure({ PrivateKeyType: 'rsa' });
  await restore();
  nowMs += 71 * HOUR_MS;
  await maintainCa(ca);
  expect(roots().Roots).toMatchObject([
    { Active: true, PrivateKeyType: 'rsa', PrivateKeyBits: 2048 },
    { Active: false },
  ]);
  const [active, retired] = roots().Roots.map(({ RootCert }) => new X509Certificate(RootCert).publicKey);
  const [leaf, intermediate] = certificatesIn((await leafOf('web')).CertPEM);
  expect([leaf.verify(active), leaf.checkIssued(intermediate), intermediate.verify(retired)]).toEqual([
    true,
    true,
    true,
  ]);
  nowMs += HOUR_MS;
  await maintainCa({ ...ca, clockGuard: { trustedNowMs: () => undefined } });
  expect(roots().Roots).toHaveLength(2);
  await maintainCa(ca);
  expect(roots().Roots).toMatchObject([{ Active: true }]);
});

test('of two concurrent rotations, one fails', async () => {
  const results = await Promise.allSettled(
    [384, 521].map((PrivateKeyBits) => configure({ PrivateKeyBits }, { ForceWithoutCrossSigning: true })),
  );
  // Either key may be generated first.
  expect(results.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
  const PrivateKeyBits = results[0].status === 'fulfilled' ? 384 : 521;
  expect(roots().Roots).toMatchObject([{ PrivateKeyBits, IntermediateCerts: null }, {}]);
});

const isValid = (pem) =>
  certificatesIn(pem).every(
    ({ validFromDate, validToDate }) => validFromDate <= nowMs && nowMs < validToDate,
  );

test('the root is replaced whenever a third of its lifetime remains, with the same algorithm', async () => {
  await configure({ PrivateKeyBits: 384 });
  await configure({ LeafCertTTL: '2h' });
  const years = [];
  for (let year = 1; year <= 21; year++) {
    const before = roots().ActiveRootID;
    nowMs += YEAR_MS;
    await maintainCa({ ...ca, clockGuard: { trustedNowMs: () => undefined } });
    expect(roots().ActiveRootID).toBe(before);
    await maintainCa(ca);
    if (roots().ActiveRootID !== before) years.push(year);
  }
  expect(years).toEqual([7, 14, 21]);
  expect(roots().Roots).toMatchObject([
    { PrivateKeyBits: 384, IntermediateCerts: [expect.any(String)] },
    { Active: false },
  ]);
  expect(harness.value(connectCaConfiguration, {}).Config).toEqual({ LeafCertTTL: '2h' });
});

test('an expired root signs neither a leaf nor its successor', async () => {
  nowMs += 11 * YEAR_MS;
  await expect(leafOf('web')).rejects.toThrow('the Connect root expired at 2035-12-30');
  await maintainCa(ca);
  expect(roots().Roots[0].IntermediateCerts).toBeNull();
  expect(isValid(roots().Roots[0].RootCert + (await leafOf('web')).CertPEM)).toBe(true);
});

test.each([
  [1, 0],
  [1, 1],
  [-1, 0],
  [-50, -50],
  [20, 20],
])(
  'a leaf and its root are valid a minute after the leader was %d years ahead and the agent %d',
  async (leader, agent) => {
    aheadMs = { leader: leader * YEAR_MS, agent: agent * YEAR_MS };
    await maintainCa(ca);
    const query = leafQuery(backend, env, 'web');
    const first = await query({});
    aheadMs = { leader: 0, agent: 0 };
    const { meta, value } = await query({ minIndex: 1, waitMs: 50_000 });
    expect(isValid(value.CertPEM + roots().Roots[0].RootCert)).toBe(true);
    expect(meta.index).toBeGreaterThan(first.meta.index);
  },
);

test.each([96, -96])(
  'an agent that is %d hours ahead keeps its leaf, and asks four times a minute',
  async (hours) => {
    aheadMs.agent = hours * HOUR_MS;
    const write = vi.fn(backend.write);
    const query = leafQuery({ ...backend, write }, env, 'web');
    const first = await query({});
    for (const endMs = nowMs + 60_000; nowMs < endMs;)
      expect(await query({ minIndex: 1, waitMs: 50_000 })).toEqual(first);
    expect(write).toHaveBeenCalledTimes(5);
  },
);
