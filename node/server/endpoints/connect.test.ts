import { X509Certificate } from 'node:crypto';
import { expect, test } from 'vitest';
import { connectCaConfiguration, connectCaConfigure, connectCaRoots } from '../../rpc/endpoints.ts';
import { authorityOf } from '../../state/authority.ts';
import { newAuthority } from '../../tls/authority.ts';
import { createLeaf } from '../../tls/certificate.ts';
import { authorityMade } from './connect.ts';
import { Harness, streamOf } from './harness.ts';

const nowMs = Date.UTC(2026, 0, 1);
const authority = (clusterId: string) => newAuthority({ clusterId, nowMs, config: { LeafCertTTL: '2h' } });

test('a cluster keeps its first CA, whose certificates verify against its root', async () => {
  const harness = new Harness();
  expect(harness.value(connectCaRoots, {})).toEqual({ ActiveRootID: '', TrustDomain: '', Roots: [] });
  harness.apply(authorityMade({ authority: authority('one') }));
  harness.apply(authorityMade({ authority: authority('two') }));
  await harness.machine.restore(streamOf(await harness.snapshot()));

  const { ActiveRootID, Roots, TrustDomain } = harness.value(connectCaRoots, {});
  const root = new X509Certificate(Roots[0]?.RootCert ?? '');
  expect(TrustDomain).toBe('one.consul');
  expect(root.fingerprint.toLowerCase()).toBe(ActiveRootID);
  expect(root.subjectAltName).toBe('URI:spiffe://one.consul');
  expect(Roots[0]).toMatchObject({ Active: true, NotAfter: '2035-12-30T00:00:00Z', CreateIndex: 11 });

  const { privateKey: key = '' } = authorityOf(harness.store.tables) ?? {};
  const spec = { commonName: 'x', dnsNames: ['x'], ipAddresses: [], isForTls: true, days: 1, nowMs };
  const leaf = await createLeaf({ cert: root.toString(), key }, spec);
  expect(new X509Certificate(leaf.cert).verify(root.publicKey)).toBe(true);
});

test('the CA can be configured but not replaced', () => {
  const harness = new Harness();
  harness.apply(authorityMade({ authority: authority('one') }));
  const given = { Provider: 'consul', Config: {}, State: null, ForceWithoutCrossSigning: false };
  const refusal = (change: object) => harness.refusal(connectCaConfigure, { ...given, ...change });
  expect(refusal({ Provider: 'vault' })).toBe(
    '500 could not initialize provider: unknown CA provider "vault"',
  );
  expect(refusal({ State: { a: 'b' } })).toMatch(/^400 Provider State is read-only/);
  expect(refusal({ Config: { PrivateKey: 'mine' } })).toContain('PrivateKey cannot be replaced');
  expect(refusal({ Config: { LeafCertTTL: '5m' } })).toContain('must be greater or equal than 1h0m0s');
  expect(harness.value(connectCaConfiguration, {})?.Config).toMatchObject({ LeafCertTTL: '2h' });
  expect(harness.write(connectCaConfigure, { ...given, Config: { LeafCertTTL: 3600e9 } })).toBe(true);
  expect(harness.value(connectCaConfiguration, {})).toMatchObject({ Config: { LeafCertTTL: 3600e9 } });
  const State = { foo: 'bar' };
  expect(harness.write(connectCaConfigure, { ...given, Config: { test_state: State } })).toBe(true);
  expect(harness.write(connectCaConfigure, { ...given, State })).toBe(true);
  expect(harness.value(connectCaConfiguration, {})).toMatchObject({ State });
});
