/** A test CA that issues certificates. */

import { realEnv } from '../../../shared/env.ts';
import { createCaCertificate, createLeaf } from '../certificate.ts';
import type { CertifiedKey } from '../credentials.ts';

export interface TestCa extends CertifiedKey {
  issue(...dnsNames: readonly string[]): Promise<CertifiedKey>;
}

export function testCa(): TestCa {
  const nowMs = realEnv.clock.nowMs();
  const authority = createCaCertificate({ days: 1, nowMs, permittedDomains: [] });
  return {
    ...authority,
    issue: (...dnsNames) =>
      createLeaf(authority, {
        commonName: dnsNames[0] ?? '',
        dnsNames,
        ipAddresses: ['127.0.0.1'],
        isForTls: true,
        days: 1,
        nowMs,
      }),
  };
}
