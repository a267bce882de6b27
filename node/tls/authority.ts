/** Generates the built-in CA that a datacenter's servers store in their state. */

import { hash, X509Certificate } from 'node:crypto';
import type { Authority, AuthoritySpec } from '../../shared/model/connect.ts';
import { createAuthority } from './certificate.ts';

const ROOT_DAYS = 3650;
const CONFIGURATION = { IntermediateCertTTL: '8760h', LeafCertTTL: '72h', RootCertTTL: `${ROOT_DAYS * 24}h` };
const NO_INDEXES = { CreateIndex: 0, ModifyIndex: 0 };

export function newAuthority({ clusterId, config, nowMs }: AuthoritySpec): Authority {
  const uri = `spiffe://${clusterId}.consul`;
  const { cert, key } = createAuthority({ permittedDomains: [], uri, days: ROOT_DAYS, nowMs });
  const { fingerprint, publicKey, serialNumber, validFromDate, validToDate } = new X509Certificate(cert);
  const keyId = hash('sha256', publicKey.export({ type: 'spki', format: 'der' }), 'hex');
  return {
    clusterId,
    privateKey: key,
    root: {
      ID: fingerprint.toLowerCase(),
      Name: 'Consul CA Primary Cert',
      SerialNumber: Number.parseInt(serialNumber, 16),
      SigningKeyID: keyId.replace(/..(?=.)/g, '$&:'),
      ExternalTrustDomain: clusterId,
      NotBefore: goTime(validFromDate),
      NotAfter: goTime(validToDate),
      RootCert: cert,
      IntermediateCerts: null,
      Active: true,
      PrivateKeyType: 'ec',
      PrivateKeyBits: 256,
      ...NO_INDEXES,
    },
    configuration: {
      Provider: 'consul',
      Config: { ...CONFIGURATION, ...config },
      State: null,
      ForceWithoutCrossSigning: false,
      ...NO_INDEXES,
    },
  };
}

/** Formats whole seconds, the precision of certificates. */
function goTime(date: Date): string {
  return date.toISOString().replace('.000Z', 'Z');
}
