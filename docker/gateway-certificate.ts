/**
 * Provides the Compose gateway's certificate for PROCONSUL_HTTPS_NAMES. It runs in the directory that `init` wrote, and
 * leaves gateway-identity.key, with the chain and its key, and gateway-trust.crt, with which Prometheus verifies it.
 * With the argument `install`, it first stores the user's certificate from standard input.
 */

import { execFileSync } from 'node:child_process';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { text } from 'node:stream/consumers';
import { createSecureContext } from 'node:tls';

/** `tls renew` reads every *.pem file, so only the files that it should renew have that extension. */
const OWN = 'own-certificate';
const CA = 'consul-agent-ca.pem';
const ISSUED = { cert: 'https/cert.pem', key: 'https/key.pem', names: 'https/names' };

try {
  process.umask(0o077);
  const names = parseNames(process.env.PROCONSUL_HTTPS_NAMES ?? '');
  if (process.argv[2] === 'install') install(await text(process.stdin), names);
  const isOwn = existsSync(OWN);
  const identity = isOwn ? read(OWN) : issued(names);
  const leaf = leafOf(identity, names);
  writeFileSync('gateway-identity.key', identity);
  // The user's chain need not include its root.
  writeFileSync('gateway-trust.crt', isOwn ? leaf.toString() : read(CA));
  process.stdout.write(`HTTPS uses ${isOwn ? 'your certificate' : "a certificate of the cluster's CA"}.\n`);
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : error}\n`);
  process.exitCode = 1;
}

function parseNames(given: string): string[] {
  const names = given.split(',');
  const isHostName = (name: string): boolean =>
    /^\w[\w-]*(\.[\w-]+)*$/.test(name) && !/^(true|false|[\d.]+)$/i.test(name);
  if (names.every((name) => isIP(name) !== 0 || isHostName(name))) return names;
  throw new Error(
    `PROCONSUL_HTTPS_NAMES must list host names or IP addresses, such as registry.example,10.0.0.1, not '${given}'.`,
  );
}

function install(input: string, names: readonly string[]): void {
  // A concatenated file may lack its last newline, or start with a byte order mark.
  const blocks = input.match(/-----BEGIN [A-Z ]+-----.*?-----END [A-Z ]+-----/gs) ?? [];
  const identity = `${blocks.join('\n')}\n`;
  leafOf(identity, names);
  writeFileSync(OWN, identity);
}

/** @throws Error unless the gateway can serve all names with this chain and key */
function leafOf(identity: string, names: readonly string[]): X509Certificate {
  try {
    createSecureContext({ cert: identity, key: identity });
    // OpenSSL does not compare keys of different types.
    if (!new X509Certificate(identity).checkPrivateKey(createPrivateKey(identity)))
      throw new Error('key values mismatch');
  } catch (error) {
    throw new Error(
      `HTTPS needs a certificate chain and its private key, in PEM format and without a passphrase (${error}).`,
    );
  }
  const leaf = new X509Certificate(identity);
  const missing = names.find((name) =>
    isIP(name) === 0 ? !leaf.checkHost(name, { subject: 'never' }) : !leaf.checkIP(name),
  );
  if (missing === undefined) return leaf;
  throw new Error(
    `PROCONSUL_HTTPS_NAMES has ${missing}, but the certificate's alternative names are: ${leaf.subjectAltName ?? 'none'}.`,
  );
}

/** Keeps the certificate until the names change. */
function issued(names: readonly string[]): string {
  if (!existsSync(ISSUED.names) || read(ISSUED.names) !== names.join()) {
    const cwd = 'https.new';
    rmSync(cwd, { recursive: true, force: true });
    mkdirSync(cwd);
    const create = `tls cert create -client -days=1825 -ca=../${CA} -key=../consul-agent-ca-key.pem`;
    const flags = names.map((name) => `-additional-${isIP(name) === 0 ? 'dnsname' : 'ipaddress'}=${name}`);
    execFileSync('proconsul', [...create.split(' '), ...flags], { cwd, stdio: 'pipe' });
    mkdirSync('https', { recursive: true });
    renameSync(`${cwd}/dc1-client-consul-0.pem`, ISSUED.cert);
    renameSync(`${cwd}/dc1-client-consul-0-key.pem`, ISSUED.key);
    writeFileSync(ISSUED.names, names.join());
    rmSync(cwd, { recursive: true });
  }
  return read(ISSUED.cert) + read(ISSUED.key);
}

function read(path: string): string {
  return readFileSync(path, 'utf8');
}
