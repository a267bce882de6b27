/** Error messages for invalid TLS files, and atomicity of reloads. */

import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { Config } from '../config/config.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { AgentTls } from './agent-tls.ts';
import { testCa } from './testing/certificates.ts';

const folder = mkdtempSync(join(tmpdir(), 'agent-tls-test-'));
const file = (name: string, content: string) => {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
};
const ca = testCa();
const [first, second] = [await ca.issue('server.dc1.consul'), await ca.issue('server.dc1.consul')];
const caFile = file('ca.pem', ca.cert);
const certFile = file('cert.pem', first.cert);
const keyFile = file('key.pem', first.key);
const junk = file('junk.pem', 'junk');
const empty = mkdtempSync(join(folder, 'empty-'));

type Internal = Partial<Config['tls']['internalRpc']>;
const configOf = (given: Internal): Config => ({
  ...DEFAULT_CONFIG,
  isServer: true,
  tls: { ...DEFAULT_CONFIG.tls, internalRpc: { ...DEFAULT_CONFIG.tls.internalRpc, ...given } },
});

test.each<[Internal, string]>([
  [{ verifyIncoming: true }, 'VerifyIncoming set but no CA certificates were provided'],
  [{ verifyOutgoing: true }, 'VerifyOutgoing set but no CA certificates were provided'],
  [
    { verifyIncoming: true, caFile },
    'VerifyIncoming requires either a Cert and Key pair in the configuration file, or auto_encrypt/auto_config be enabled',
  ],
  [
    { certFile: 'nope.pem', keyFile },
    'Failed to load cert/key pair: open nope.pem: no such file or directory',
  ],
  [
    { certFile, keyFile: file('other.pem', second.key) },
    'Failed to load cert/key pair: tls: private key does not match public key',
  ],
  [
    { certFile: junk, keyFile },
    'Failed to load cert/key pair: tls: failed to find any PEM data in certificate input',
  ],
  [{ caFile: 'nope' }, 'Error loading from nope: open nope: no such file or directory'],
  [{ caPath: 'nope' }, 'lstat nope: no such file or directory'],
  [{ caPath: empty }, 'Error loading from CAPath: no CAs found'],
  [{ caFile: keyFile }, `failed to parse PEM of ${keyFile}: it holds no certificate`],
])('rejects %j', (settings, text) => {
  expect(() => new AgentTls(configOf(settings))).toThrow(expect.objectContaining({ message: text }));
});

test('ignores a certificate without a key', () => {
  expect(new AgentTls(configOf({ certFile })).rpc.own).toBeUndefined();
});

test('a reload applies all new files, or none if one is invalid', () => {
  const config = configOf({ certFile, keyFile, caFile });
  const tls = new AgentTls(config);
  const before = tls.rpc;
  expect(() => tls.prepare(configOf({ certFile, keyFile, caFile: junk }))).toThrow('failed to parse PEM');
  expect(tls.rpc).toBe(before);
  writeFileSync(certFile, second.cert);
  expect(() => tls.prepare(config)).toThrow('private key does not match public key');
  writeFileSync(keyFile, second.key);
  const takeUp = tls.prepare(configOf({ certFile, keyFile, caFile, verifyIncoming: true }));
  expect(tls.rpc).toBe(before);
  takeUp();
  expect(tls.rpc).toMatchObject({ own: second, verifyIncoming: true });
});

test('an automatic reload preserves the verify settings', () => {
  const tls = new AgentTls(configOf({ certFile, keyFile, caFile, verifyIncoming: true }));
  const next = configOf({ certFile, keyFile, caFile });
  expect(tls.verifiesAs(next)).toBe(false);
  tls.prepare(next, true)();
  expect(tls.rpc.verifyIncoming).toBe(true);
});
