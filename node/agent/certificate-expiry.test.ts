import { expect, test } from 'vitest';
import { createLogger, type LogRecord } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Metrics } from '../lib/metrics.ts';
import type { AgentTls } from '../tls/agent-tls.ts';
import { createCaCertificate } from '../tls/certificate.ts';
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
    { certificates: () => certificates } as unknown as AgentTls,
    new Metrics(),
    clock,
    log,
  );
  const loggedLines = () => records.splice(0).map(({ level, message }) => `${level} ${message}`);
  expect(loggedLines()).toEqual([]);
  for (let day = 0; day < 33; day++) clock.advance(86_400_000);
  const lines = loggedLines();
  expect(lines).toHaveLength(31);
  expect(lines[0]).toContain('a certificate expires soon');
  expect(lines.at(-1)).toContain('a certificate has expired');
  stop();
});
