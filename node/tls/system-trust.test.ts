import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { testCa } from './testing/certificates.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-trust-'));
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** A process's trust store is fixed at startup. */
test.skipIf(process.platform !== 'linux')(
  'trusts a private CA in the system store, even after a lack of descriptors',
  () => {
    const own = testCa().cert.trim();
    const file = join(folder, 'authorities.pem');
    writeFileSync(file, own);
    const module = JSON.stringify(join(import.meta.dirname, '../../shared/node/system-trust.ts'));
    const program = `
    import { closeSync, openSync } from 'node:fs';
    import { getCACertificates } from 'node:tls';
    import { trustSystem } from ${module};
    const taken = [];
    try { for (;;) taken.push(openSync('/dev/null')); } catch {}
    try { trustSystem(); } catch {}
    for (const fd of taken) closeSync(fd);
    trustSystem();
    const after = getCACertificates('default').map((each) => each.trim());
    console.log(after.length > 100, after.includes(${JSON.stringify(own)}));`;
    const env = { ...process.env, SSL_CERT_FILE: file, SSL_CERT_DIR: folder };
    const output = execFileSync(
      'sh',
      ['-c', 'ulimit -n 256; exec "$@"', 'sh', process.execPath, '--input-type=module', '-e', program],
      {
        env,
        encoding: 'utf8',
      },
    );
    expect(output).toBe('true true\n');
  },
);
