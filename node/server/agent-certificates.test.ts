/** Signing and validation of client agents' certificate requests. */

import { generateKeyPairSync, X509Certificate } from 'node:crypto';
import { expect, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import type { SigningRequest } from '../rpc/endpoints.ts';
import { storeCa } from '../state/cluster/authority.ts';
import { Store } from '../state/store.ts';
import { newBuiltInCa } from '../tls/authority.ts';
import { signAgent } from './agent-certificates.ts';

const { clock } = realEnv;
const authority = newBuiltInCa({ clusterId: 'cluster', nowMs: clock.nowMs(), config: {} });
const { tables } = new Store();
storeCa(tables, authority);
const tlsPolicy = {
  own: undefined,
  authorities: ['CA', 'CA of clients'],
  serverAuthorities: ['CA'],
  verifyIncoming: true,
  verifyOutgoing: true,
  verifyServerHostname: true,
  limits: {},
};
const publicKey = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'der',
});

const sign = (request: Partial<SigningRequest>, allowTls = true, nowMs = clock.nowMs()) =>
  signAgent(
    {
      config: { ...DEFAULT_CONFIG, autoEncrypt: { ...DEFAULT_CONFIG.autoEncrypt, allowTls } },
      clock: { ...clock, nowMs: () => nowMs },
      tables: () => tables,
      tlsProfile: () => tlsPolicy,
    },
    { node: 'c1', datacenter: 'dc1', publicKey, dnsNames: [], ipAddresses: [], ...request },
  );

test('issues a three-day certificate with the requested names and no server name', async () => {
  const signed = await sign({ dnsNames: ['web.example'], ipAddresses: ['10.0.0.1'] });
  expect(signed).toMatchObject({ authorities: ['CA'], verifyServerHostname: true });
  const leaf = new X509Certificate(signed.cert);
  expect(leaf.checkIssued(new X509Certificate(authority.root.RootCert))).toBe(true);
  expect(leaf.publicKey.export({ type: 'spki', format: 'der' })).toEqual(publicKey);
  expect(leaf.subjectAltName).toContain('URI:spiffe://cluster.consul/agent/client/dc/dc1/id/c1');
  expect(['web.example', 'localhost'].map((name) => leaf.checkHost(name))).toEqual([
    'web.example',
    'localhost',
  ]);
  expect(leaf.checkIP('10.0.0.1')).toBe('10.0.0.1');
  expect(leaf.checkHost('server.dc1.consul')).toBeUndefined();
  expect(leaf.validToDate.getTime() - leaf.validFromDate.getTime()).toBe(72 * 3_600_000);
});

test.each<[Partial<SigningRequest>, string]>([
  [{ dnsNames: ['server.dc1.consul'] }, 'a client\'s certificate can\'t be for "server.dc1.consul"'],
  [{ dnsNames: ['SERVER.dc1.Consul'] }, 'a client\'s certificate can\'t be for "SERVER.dc1.Consul"'],
  [{ dnsNames: ['*.dc1.consul'] }, 'a client\'s certificate can\'t be for "*.dc1.consul"'],
  [{ dnsNames: ['a, DNS:server.dc1.consul'] }, "a client's certificate can't be for"],
  [{ ipAddresses: ['x'] }, '"x" is not an IP address'],
  [{ dnsNames: Array<string>(65).fill('a') }, 'more than 64 names'],
  [{ publicKey: new Uint8Array(3) }, 'failed to sign the certificate'],
  [
    { datacenter: 'dc2' },
    "mismatched datacenter (client_dc='dc2' server_dc='dc1'); check client has same datacenter set as servers",
  ],
])('rejects %j', async (request, text) => {
  await expect(sign(request)).rejects.toThrow(text);
});

test('rejects requests unless allow_tls is enabled', async () => {
  await expect(sign({}, false)).rejects.toThrow('AutoEncrypt.AllowTLS must be enabled');
});

test('no certificate outlasts the root', async () => {
  const endMs = Date.parse(authority.root.NotAfter);
  expect(new X509Certificate((await sign({}, true, endMs - 1000)).cert).validToDate.getTime()).toBe(endMs);
  await expect(sign({}, true, endMs)).rejects.toThrow('the Connect root expired');
});
