/** The gateway's certificate files, as the expiry watch and SIGHUP reload them. */

import {
  type CertificateSource,
  certificatesIn,
  type UsedCertificate,
} from '../../../shared/node/certificate-expiry.ts';
import type { GatewaySettings } from '../../settings.ts';
import { type AgentsTls, readAgentsTls, readTlsIdentity, type TlsIdentity } from './tls-identity.ts';

/** @throws SettingsError if a file is unusable */
export function gatewayCertificates(
  settings: GatewaySettings,
  install: (identity: TlsIdentity | undefined, agentsTls: AgentsTls) => void,
): CertificateSource {
  const read: CertificateSource['read'] = () => {
    const [identity, agentsTls] = [readTlsIdentity(settings), readAgentsTls(settings)];
    const certificates = [
      ...listed('-tls-cert', identity?.cert),
      ...listed('-nodes-cert', agentsTls.cert),
      ...listed('-nodes-ca', agentsTls.ca),
    ];
    const apply = (): void => {
      install(identity, agentsTls);
      inUse = certificates;
    };
    return { certificates, apply };
  };
  let inUse = read().certificates;
  return { read, inUse: () => inUse };
}

function listed(setting: string, pem = ''): UsedCertificate[] {
  try {
    return certificatesIn(pem).map((certificate) => ({ setting, certificate }));
  } catch {
    // Node accepts a CA bundle with a malformed entry, so it must not stop the gateway.
    return [];
  }
}
