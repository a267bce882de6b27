/** Generates the roots of the built-in CA and signs service certificates with them. */

import { hash, X509Certificate } from 'node:crypto';
import type { CaSpec, CertificateAuthority, SignedLeaf } from '../../shared/model/connect.ts';
import { caSettings, DEFAULT_KEY, leafTtlOf } from '../config/ca-settings.ts';
import {
  createCaCertificate,
  generateKeys,
  type KeyPair,
  periodOf,
  reissue,
  signLeaf,
} from './certificate.ts';
import type { CertifiedKey } from './credentials.ts';
import { serviceUri } from './spiffe.ts';
import { BACKDATE_MS, type Validity } from './validity.ts';

const CONFIGURATION = { IntermediateCertTTL: '8760h', LeafCertTTL: '72h', RootCertTTL: '87600h' };
const NO_INDEXES = { CreateIndex: 0, ModifyIndex: 0 };

/** Generates the key on the thread pool: an RSA key can take seconds, during which a leader would miss heartbeats. */
export async function generateBuiltInCa(spec: CaSpec): Promise<CertificateAuthority> {
  return newBuiltInCa(spec, await generateKeys(caSettings(spec.config).key));
}

/** @param keys of the configured algorithm; by default they are generated synchronously */
export function newBuiltInCa(
  { clusterId, config, nowMs, previous, validity: given }: CaSpec,
  keys?: KeyPair,
): CertificateAuthority {
  const uri = `spiffe://${clusterId}.consul`;
  const { key: algorithm = DEFAULT_KEY, rootTtlMs } = caSettings(config);
  const validity = given ?? validFor(rootTtlMs, nowMs);
  const { cert, key } = createCaCertificate(
    { ...periodOf(validity), permittedDomains: [], uri, key: algorithm },
    keys,
  );
  const certificate = new X509Certificate(cert);
  const { fingerprint, publicKey, serialNumber, validFromDate, validToDate } = certificate;
  const isCrossSigned = previous !== undefined && nowMs < Date.parse(previous.root.NotAfter);
  const keyId = hash('sha256', publicKey.export({ type: 'spki', format: 'der' }), 'hex');
  return {
    clusterId,
    privateKey: key,
    root: {
      ID: fingerprint.toLowerCase(),
      Name: 'Consul CA Primary Cert',
      SerialNumber: Number.parseInt(serialNumber, 16),
      SigningKeyID: colonHex(keyId),
      ExternalTrustDomain: clusterId,
      NotBefore: goTime(validFromDate),
      NotAfter: goTime(validToDate),
      RootCert: cert,
      IntermediateCerts: isCrossSigned ? [reissue(signerOf(previous), certificate, validity)] : null,
      Active: true,
      PrivateKeyType: algorithm.type,
      PrivateKeyBits: algorithm.bits,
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

export interface ServiceLeafSpec {
  readonly service: string;
  readonly datacenter: string;
  /** SubjectPublicKeyInfo. */
  readonly publicKey: Uint8Array;
  readonly nowMs: number;
}

/** @throws Error if the public key is invalid */
export function signService(
  authority: CertificateAuthority,
  { datacenter, nowMs, publicKey, service }: ServiceLeafSpec,
): SignedLeaf {
  const { clusterId, configuration, root } = authority;
  const uri = serviceUri(clusterId, datacenter, service);
  // Some TLS clients match host names against the common name, so it must not derive from the service name.
  const names = { commonName: 'Connect service', dnsNames: [], ipAddresses: [], uri };
  const spec = { ...names, ...periodOf(validFor(leafTtlOf(configuration.Config), nowMs)), isForTls: true };
  const cert = signLeaf(signerOf(authority), spec, Buffer.from(publicKey));
  const { serialNumber, validFromDate, validToDate } = new X509Certificate(cert);
  return {
    SerialNumber: colonHex(serialNumber),
    CertPEM: [cert, ...(root.IntermediateCerts ?? [])].join(''),
    Service: service,
    ServiceURI: uri,
    ValidAfter: goTime(validFromDate),
    ValidBefore: goTime(validToDate),
    rootId: root.ID,
  };
}

function validFor(ttlMs: number, nowMs: number): Validity {
  return { fromMs: nowMs - BACKDATE_MS, toMs: nowMs + ttlMs };
}

function signerOf({ privateKey, root }: CertificateAuthority): CertifiedKey {
  return { cert: root.RootCert, key: privateKey };
}

function colonHex(hex: string): string {
  return hex.toLowerCase().replace(/..(?=.)/g, '$&:');
}

/** Formats whole seconds, the precision of certificates. */
function goTime(date: Date): string {
  return date.toISOString().replace('.000Z', 'Z');
}
