/** The startup banner that `agent` prints before its log. */

import { CONSUL_API_VERSION } from '../../shared/model/agent.ts';
import type { Config } from '../config/config.ts';
import type { ListenerTls } from '../config/tls-settings.ts';

/** The lines up to `Log data will now stream in`, labels right-aligned to 22 columns. */
export function startBanner(config: Config, nodeId: string): string {
  const { acl, ports, tls } = config;
  const verifying = ({ tlsMinVersion, verifyIncoming, verifyOutgoing }: ListenerTls, more = '') =>
    `Verify Incoming: ${verifyIncoming}, Verify Outgoing: ${verifyOutgoing}${more}, Min Version: ${tlsMinVersion}`;
  const hostname = ` (Verify Hostname: ${tls.internalRpc.verifyServerHostname})`;
  const rows: [label: string, value: string][] = [
    ['Version', `'${CONSUL_API_VERSION}'`],
    ['Node ID', `'${nodeId}'`],
    ['Node name', `'${config.nodeName}'`],
    ['Datacenter', `'${config.datacenter}' (Segment: '${config.isServer ? '<all>' : ''}')`],
    ['Server', `${config.isServer} (Bootstrap: ${config.bootstrap})`],
    [
      'Client Addr',
      `[${config.clientAddresses.join(' ')}] (HTTP: ${ports.http}, HTTPS: ${ports.https}, gRPC: -1, gRPC-TLS: -1, DNS: ${ports.dns})`,
    ],
    ['Cluster Addr', `${config.advertiseAddress} (LAN: ${ports.serfLan}, WAN: ${ports.serfWan})`],
    ['Gossip Encryption', `${config.encrypt !== ''}`],
    ['Auto-Encrypt-TLS', `${config.autoEncrypt.tls || config.autoEncrypt.allowTls}`],
    ['ACL Enabled', `${acl.enabled}`],
    ['ACL Default Policy', acl.defaultPolicy],
    ['HTTPS TLS', verifying(tls.https)],
    ['Internal RPC TLS', verifying(tls.internalRpc, hostname)],
  ];
  const table = rows.map(([label, value]) => `${`${label}:`.padStart(23)} ${value}\n`).join('');
  return `==> Starting Consul agent...\n${table}\n==> Log data will now stream in as it occurs:\n\n`;
}
