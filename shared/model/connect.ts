/** Wire schemas for the servers' built-in CA. */

import { INDEXES } from './catalog.ts';
import { anything, bool, int, listOf, mapOf, orNull, type Static, struct, text, uint64 } from './schema.ts';

export const CaRoot = struct(
  'A root certificate.',
  {
    ID: text("The certificate's SHA-1 fingerprint."),
    Name: text(),
    SerialNumber: uint64(),
    SigningKeyID: text(),
    ExternalTrustDomain: text('The ID of the cluster.'),
    NotBefore: text('', { format: 'date-time' }),
    NotAfter: text('', { format: 'date-time' }),
    RootCert: text('PEM.'),
    IntermediateCerts: orNull(listOf(text())),
    Active: bool('Whether this root signs new certificates.'),
    PrivateKeyType: text(),
    PrivateKeyBits: int(),
    ...INDEXES,
  },
  { name: 'CaRoot' },
);
export type CaRoot = Static<typeof CaRoot>;

export const CaRoots = struct(
  'The trusted CA roots.',
  { ActiveRootID: text(), TrustDomain: text(), Roots: listOf(CaRoot) },
  { name: 'CaRoots' },
);
export type CaRoots = Static<typeof CaRoots>;

const configuration = {
  Provider: text('`consul`, the built-in CA.'),
  Config: mapOf(
    anything(),
    '`LeafCertTTL` (`1h` to `8760h`, default `72h`), `RootCertTTL` (default `87600h`), `PrivateKeyType` (`ec` or `rsa`) and `PrivateKeyBits`. `PrivateKey` and `RootCert` are rejected; other keys have no effect.',
  ),
  State: orNull(mapOf(text(), 'Read-only.')),
  ForceWithoutCrossSigning: bool('Rotates the root without cross-signing it with the previous one.', {
    old: ['force_without_cross_signing'],
  }),
};
export const CaConfiguration = struct(
  'The CA configuration.',
  { ...configuration, ...INDEXES },
  { name: 'CaConfiguration' },
);
export type CaConfiguration = Static<typeof CaConfiguration>;

export const CaConfigurationUpdate = struct('A new CA configuration.', configuration, {
  name: 'CaConfigurationUpdate',
  drops: Object.keys(INDEXES),
});
export type CaConfigurationUpdate = Static<typeof CaConfigurationUpdate>;

const issued = {
  SerialNumber: text('Colon-separated hexadecimal bytes.'),
  CertPEM: text('The certificate, followed by any intermediates.'),
  Service: text(),
  ServiceURI: text("The service's SPIFFE ID."),
  ValidAfter: text('', { format: 'date-time' }),
  ValidBefore: text('', { format: 'date-time' }),
};

export const SignedLeaf = struct('', { ...issued, rootId: text('The root that signed the certificate.') });
export type SignedLeaf = Static<typeof SignedLeaf>;

export const LeafCertificate = struct(
  "A service's certificate and private key.",
  { ...issued, PrivateKeyPEM: text(), ...INDEXES },
  { name: 'LeafCertificate' },
);
export type LeafCertificate = Static<typeof LeafCertificate>;

export const AuthorizeRequest = struct(
  'An incoming connection whose client certificate the service has verified.',
  {
    Target: text('The name of the destination service.'),
    ClientCertURI: text("The client's SPIFFE ID."),
    ClientCertSerial: text('Ignored.'),
  },
  { name: 'AuthorizeRequest', drops: ['Namespace'] },
);
export const AuthorizeResponse = struct('', { Authorized: bool(), Reason: text() });
export type AuthorizeResponse = Static<typeof AuthorizeResponse>;

export interface CaSpec {
  /** The CA that cross-signs the new root, unless it has expired. */
  readonly previous?: CertificateAuthority;
  /** In Unix milliseconds. Default: `RootCertTTL` from now. */
  readonly validity?: { readonly fromMs: number; readonly toMs: number };
  readonly clusterId: string;
  readonly nowMs: number;
  /** Overrides of the default CA configuration. */
  readonly config: Readonly<Record<string, unknown>>;
}

/** The stored CA. Its private key never leaves the servers. */
export interface CertificateAuthority {
  /** The cluster's UUID, which appears in certificates. */
  readonly clusterId: string;
  readonly root: CaRoot;
  /** PEM. */
  readonly privateKey: string;
  readonly configuration: CaConfiguration;
  /** Earlier roots, each trusted until a Unix time in milliseconds. Only at protocol level 3 and above. */
  readonly retired?: readonly { readonly root: CaRoot; readonly untilMs: number }[];
}
