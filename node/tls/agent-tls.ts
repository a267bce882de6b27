/**
 * The agent's TLS certificates, trusted CAs and verification settings. A reload affects only new connections.
 */

import { constants } from 'node:crypto';
import type { SecureContextOptions, TlsOptions } from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import type { CertificateSource, UsedCertificate } from '../../shared/node/certificate-expiry.ts';
import type { Config } from '../config/config.ts';
import { CIPHER_SUITES, type ListenerTls, TLS_VERSIONS } from '../config/tls-settings.ts';
import { type CertifiedKey, type Credentials, certificatesIn, loadCredentials } from './credentials.ts';
import { clientTrustAnchors } from './trust-anchors.ts';

/** Credentials obtained from the servers, in addition to the configured files. CA certificates are PEM. */
export interface AutomaticCredentials {
  readonly own?: CertifiedKey;
  /** The CAs that issue server certificates. */
  readonly authorities?: readonly string[];
  /** The CAs that issue client agent certificates. */
  readonly clientAuthorities?: readonly string[];
  readonly verifyServerHostname?: boolean;
}

/** The TLS profile of one protocol. */
export interface TlsProfile extends Credentials {
  readonly verifyIncoming: boolean;
  readonly verifyOutgoing: boolean;
  /** Allowed TLS versions and cipher suites. */
  readonly limits: SecureContextOptions;
}

export interface RpcTlsProfile extends TlsProfile {
  /** The subset of `authorities` trusted to issue server certificates. */
  readonly serverAuthorities: readonly string[];
  readonly verifyServerHostname: boolean;
}

/** PEM strings. Missing fields fall back to the system defaults. */
export interface CheckTls extends Partial<CertifiedKey> {
  readonly ca?: string[];
  readonly serverName?: string;
}

type TlsConfig = Pick<
  Config,
  'autoEncrypt' | 'enableAgentTlsForChecks' | 'isServer' | 'nodeName' | 'serverName' | 'tls'
>;

interface Loaded {
  readonly config: TlsConfig;
  readonly https: Credentials;
  readonly rpc: Credentials;
  readonly certificates: readonly UsedCertificate[];
}

/** Invariant: `rpc`, `https` and `checks` are derived from `#loaded` and `#automatic`. */
export class AgentTls {
  rpc: RpcTlsProfile;
  /** Options for the HTTPS listeners. Undefined without a certificate. */
  https: TlsOptions | undefined;
  /** Options for health checks, with `enable_agent_tls_for_checks`. */
  checks: CheckTls;
  #loaded: Loaded;
  #automatic: AutomaticCredentials = {};

  /** @throws Error if a file is invalid or a required certificate is missing */
  constructor(config: TlsConfig) {
    this.#loaded = load(config);
    this.rpc = this.#rpcProfile();
    this.https = this.#httpsOptions();
    this.checks = this.#checkTls();
  }

  /** Whether `config` has the same verify settings as the active configuration. */
  verifiesAs(config: TlsConfig): boolean {
    return isDeepStrictEqual(verifying(config), verifying(this.#loaded.config));
  }

  /**
   * Loads all files without applying them.
   *
   * @param keepsVerifying preserves the current verify settings
   * @returns a function that applies the new configuration
   * @throws Error as the constructor does
   */
  prepare(config: TlsConfig, keepsVerifying = false): () => void {
    const before = verifying(this.#loaded.config);
    const { https, internalRpc } = config.tls;
    const retained = {
      ...config.tls,
      https: { ...https, ...before.https },
      internalRpc: { ...internalRpc, ...before.internalRpc },
    };
    const loaded = load(keepsVerifying ? { ...config, tls: retained } : config);
    return () => this.#apply(loaded);
  }

  /** The `tls` block in force. */
  get settings(): Config['tls'] {
    return this.#loaded.config.tls;
  }

  setAutomatic(automatic: AutomaticCredentials): void {
    this.#automatic = automatic;
    this.#renew();
  }

  /** The certificates that an operator must renew. */
  readonly files: CertificateSource = {
    inUse: () => this.#loaded.certificates,
    read: () => {
      const loaded = load(this.#loaded.config);
      return { certificates: loaded.certificates, apply: () => this.#apply(loaded) };
    },
  };

  #apply(loaded: Loaded): void {
    this.#loaded = loaded;
    this.#renew();
  }

  #renew(): void {
    this.rpc = this.#rpcProfile();
    this.https = this.#httpsOptions();
    this.checks = this.#checkTls();
  }

  #checkTls(): CheckTls {
    const { enableAgentTlsForChecks, nodeName, serverName } = this.#loaded.config;
    if (!enableAgentTlsForChecks) return {};
    const { own, serverAuthorities } = this.rpc;
    return { ...own, ca: [...serverAuthorities], serverName: serverName || nodeName };
  }

  #rpcProfile(): RpcTlsProfile {
    const { config, rpc } = this.#loaded;
    const { authorities = [], clientAuthorities = [], own, verifyServerHostname = false } = this.#automatic;
    const settings = config.tls.internalRpc;
    const serverAuthorities = [...rpc.authorities, ...authorities];
    return {
      own: rpc.own ?? own,
      authorities: [...serverAuthorities, ...clientAuthorities],
      serverAuthorities,
      verifyIncoming: settings.verifyIncoming,
      // An agent that obtains its certificate from the servers must authenticate them and use TLS.
      verifyOutgoing: settings.verifyOutgoing || isAutomatic(config),
      verifyServerHostname: settings.verifyServerHostname || verifyServerHostname,
      limits: limitsOf(settings),
    };
  }

  #httpsOptions(): TlsOptions | undefined {
    const { config, https } = this.#loaded;
    const { authorities = [], clientAuthorities = [], own: given } = this.#automatic;
    const own = https.own ?? given;
    if (own === undefined) return undefined;
    const { verifyIncoming } = config.tls.https;
    return {
      ...own,
      ...limitsOf(config.tls.https),
      ca: clientTrustAnchors([...https.authorities, ...authorities, ...clientAuthorities]),
      requestCert: verifyIncoming,
      rejectUnauthorized: verifyIncoming,
      ALPNProtocols: ['h2', 'http/1.1'],
    };
  }
}

function verifying({ tls: { https, internalRpc } }: TlsConfig) {
  const of = ({ verifyIncoming, verifyOutgoing }: ListenerTls) => ({ verifyIncoming, verifyOutgoing });
  const { verifyServerHostname } = internalRpc;
  return { https: of(https), internalRpc: { ...of(internalRpc), verifyServerHostname } };
}

function load(config: TlsConfig): Loaded {
  const { tls } = config;
  const usesAutoEncrypt = isAutomatic(config);
  const https = loadCredentials(tls.https, usesAutoEncrypt);
  const { internalRpc } = tls;
  const settings = { ...internalRpc, verifyOutgoing: internalRpc.verifyOutgoing || usesAutoEncrypt };
  const rpc = loadCredentials(settings, usesAutoEncrypt);
  return { config, https, rpc, certificates: certificatesOf(rpc, https) };
}

function certificatesOf(rpc: Credentials, https: Credentials): UsedCertificate[] {
  const listed = (block: string, { authorities, own }: Credentials) => [
    ...(own === undefined
      ? []
      : certificatesIn(own.cert).map((each) => [`tls.${block}.cert_file`, each] as const)),
    ...authorities.flatMap(certificatesIn).map((each) => [`tls.${block}.ca_file`, each] as const),
  ];
  const all = [...listed('internal_rpc', rpc), ...listed('https', https)];
  const once = new Map(
    all.map(([setting, certificate]) => [certificate.fingerprint256, { setting, certificate }]),
  );
  return [...once.values()];
}

/** Whether the agent obtains its certificate through auto-encrypt. */
function isAutomatic({ autoEncrypt, isServer }: TlsConfig): boolean {
  return autoEncrypt.tls && !isServer;
}

const TLS13_SUITES = ['TLS_AES_128_GCM_SHA256', 'TLS_AES_256_GCM_SHA384', 'TLS_CHACHA20_POLY1305_SHA256'];

function limitsOf({ tlsCipherSuites, tlsMinVersion }: ListenerTls): SecureContextOptions {
  const minVersion = TLS_VERSIONS[tlsMinVersion as keyof typeof TLS_VERSIONS];
  const chosen = tlsCipherSuites.flatMap((name) => CIPHER_SUITES[name] ?? []);
  // OpenSSL allows TLS 1.0 and 1.1 only at security level 0.
  const isOld = minVersion === 'TLSv1' || minVersion === 'TLSv1.1';
  const suites = chosen.length === 0 ? (isOld ? ['DEFAULT'] : []) : chosen;
  const ciphers = [...TLS13_SUITES, ...suites, ...(isOld ? ['@SECLEVEL=0'] : [])].join(':');
  return {
    minVersion,
    // Disable session tickets, because only a full handshake presents the peer's certificate.
    secureOptions: constants.SSL_OP_NO_TICKET,
    ...(suites.length === 0 ? {} : { ciphers }),
  };
}
