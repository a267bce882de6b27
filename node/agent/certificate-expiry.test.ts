import { expect, test } from 'vitest';
import { createLogger, type LogRecord, silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Metrics } from '../lib/metrics.ts';
import { createCaCertificate, reissue } from '../tls/certificate.ts';
import { certificatesIn } from '../tls/credentials.ts';
import { watchExpiry } from './certificate-expiry.ts';

test('warns daily in the last 30 days and logs an error after expiry', () => {
  const { clock } = simulatedEnv(1);
  const { cert } = createCaCertificate({ days: 32, nowMs: clock.nowMs(), permittedDomains: [] });
  const certificates = certificatesIn(cert).map((certificate) => ({
    setting: 'tls.https.ca_file',
    certificate,
  }));
  const records: LogRecord[] = [];
  const log = createLogger(
    'agent',
    [{ wants: () => true, write: (record) => void records.push(record) }],
    () => clock.nowMs(),
  );
  const stop = watchExpiry(
    { inUse: () => certificates, read: () => ({ certificates: [] }) },
    new Metrics(),
    // Checks hourly, which keeps a simulated month short.
    {
      nowMs: () => clock.nowMs(),
      monotonicMs: () => clock.monotonicMs(),
      setTimer: (_, fire) => clock.setTimer(3_600_000, fire),
    },
    log,
  );
  const loggedLines = () => records.splice(0).map(({ level, message }) => `${level} ${message}`);
  expect(loggedLines()).toEqual([]);
  for (let day = 0; day < 33; day++) clock.advance(86_400_000);
  const lines = loggedLines();
  expect(lines).toHaveLength(32);
  expect(lines[0]).toContain('a certificate expires soon');
  expect(lines.at(-1)).toContain('a certificate has expired');
  stop();
});

test('loads an extended certificate without a reload, but not another key', () => {
  const { clock } = simulatedEnv(1);
  const nowMs = clock.nowMs();
  const [ca, other] = [20, 100].map((days) =>
    createCaCertificate({ days, nowMs, permittedDomains: [], commonName: 'a' }),
  );
  const listed = (pem) => certificatesIn(pem).map((certificate) => ({ setting: '', certificate }));
  let [used, stored] = [ca.cert, other.cert];
  const apply = () => {
    used = stored;
  };
  watchExpiry(
    { inUse: () => listed(used), read: () => ({ certificates: listed(stored), apply }) },
    new Metrics(),
    clock,
    silentLogger,
  );
  clock.advance(10_000);
  expect(used).toBe(ca.cert);
  stored = reissue(ca, certificatesIn(ca.cert)[0], { fromMs: nowMs, toMs: nowMs + 100 * 86_400_000 });
  clock.advance(10_000);
  expect(used).toBe(stored);
});
