/**
 * Makes intermediate CAs trust anchors for TLS servers. Clients set `allowPartialTrustChain`, but Node's
 * `tls.Server` ignores that option, so servers mark the certificates as `openssl x509 -addtrust` does.
 */

import type { X509Certificate } from 'node:crypto';
import { certificatesIn } from './credentials.ts';

const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2';
const ANY_USAGE = '2.5.29.37.0';
/** OpenSSL's trust settings in DER: SEQUENCE { SEQUENCE { clientAuth } }. */
const TRUST_FOR_CLIENT_AUTH = Buffer.from('300c300a06082b06010505070302', 'hex');

/** @param authorities PEM bundles @returns the `ca` option of a server that verifies client certificates */
export function clientTrustAnchors(authorities: readonly string[]): string[] {
  return authorities.flatMap(certificatesIn).map((certificate) => {
    if (!needsMark(certificate)) return certificate.toString();
    const lines = Buffer.concat([certificate.raw, TRUST_FOR_CLIENT_AUTH])
      .toString('base64')
      .replace(/.{1,64}/g, '$&\n');
    return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
  });
}

/** The mark overrides a CA's extended key usage, so a CA that is restricted to other uses gets none. */
function needsMark(certificate: X509Certificate): boolean {
  const { ca, keyUsage = [ANY_USAGE] } = certificate;
  const mayIssueClients = keyUsage.includes(CLIENT_AUTH) || keyUsage.includes(ANY_USAGE);
  return ca && mayIssueClients && !certificate.checkIssued(certificate);
}
