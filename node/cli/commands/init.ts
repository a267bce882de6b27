/** `init`: generates the configuration and credentials of a secured cluster, one folder per machine. */

import { createPrivateKey, randomBytes, randomUUID, X509Certificate } from 'node:crypto';
import { existsSync, writeFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import { systemText } from '../../../shared/formats/go-errors.ts';
import { readNamedFile, readPemFile } from '../../../shared/node/text-file.ts';
import { assignment, recommendedConfig, recommendedFor } from '../../../shared/recommended-settings.ts';
import { makeFolder } from '../../agent/data-dir.ts';
import type { CertifiedKey } from '../../tls/credentials.ts';
import { bool, command as defineCommand, int, list, text } from '../command.ts';
import {
  agentCertificate,
  certificatePaths,
  clientBindAddress,
  forApplicationHosts,
  HTTPS_PORT,
  jsonFile,
  listenerSettings,
  serverUrl,
  type Validity,
} from './init-files.ts';
import { updateCluster } from './init-update.ts';
import { type PrimaryDatacenter, readPrimaryDatacenter } from './primary-datacenter.ts';

const MAX_SERVERS = 99;
const CA_FILE = 'consul-agent-ca.pem';
const CA_KEY_FILE = 'consul-agent-ca-key.pem';

export const command = defineCommand({
  synopsis: 'Generates configuration and credentials for a secured cluster',
  usage: `Usage: proconsul init [options]

  Writes the configuration of servers, client agents and a gateway, with a
  gossip key, certificates and ACL tokens that work from the first start.
  Replaces no file, except with -update.

      $ proconsul init -out /etc/proconsul -address 10.0.0.1 -address 10.0.0.2 -address 10.0.0.3

  With -primary, the new datacenter joins an existing one and shares its CA,
  gossip key and tokens.

  With -update, the -address flags name all servers that the cluster in -out
  should have. A new address gets a folder, and the server lists in the other
  files change. Secrets, other settings and former servers' folders stay.`,
  flags: {
    servers: int('Number of servers. Default 3.', 3),
    address: list(
      'IP address or host name of a server, once for each. Default server1, server2 and so on. Repeatable.',
    ),
    datacenter: text('Datacenter of the cluster. Default dc1.', 'dc1'),
    primary: text(
      'Join the datacenter that `init` wrote to this directory. Requires -datacenter, -address and -replication-token-file.',
    ),
    'replication-token-file': text(
      'File with a token that has `acl = "write"`, with which the servers copy ACLs from -primary.',
    ),
    ca: text(
      'Adopt this CA certificate, such as that of a Consul cluster, so that machines keep their certificates. Also writes join.json for `move`.',
    ),
    'ca-key': text('The private key of -ca. It is not copied.'),
    'auto-encrypt': bool('Let the servers issue certificates to agents that use `auto_encrypt.tls`.'),
    'application-hosts': bool(
      'Keep the gateway and floating services, and so their tokens, off client agents. Each client agent then needs its own token.',
    ),
    update: bool(
      'Apply -address, -application-hosts and -install-dir to the existing files in -out. Safe to repeat.',
    ),
    days: int('Certificate validity in days. The CA is valid twice as long. Default 1825.', 1825),
    'data-dir': text(
      'Data directory of the agents and the gateway. Default /var/lib/proconsul.',
      '/var/lib/proconsul',
    ),
    out: text('Output directory. Default proconsul.', 'proconsul'),
    'install-dir': text('Absolute path at which the machines look for their folders. Default: that of -out.'),
  },
  maxArgs: 0,
  async run({ flags, io, isGiven }) {
    const { address, datacenter, days } = flags;
    const count = address.length > 0 && !isGiven('servers') ? address.length : flags.servers;
    check(count, flags);
    const out = resolve(flags.out);
    const names = Array.from({ length: count }, (_, i) => `server${i + 1}`);
    const addresses = address.length > 0 ? address : names;
    const validity = { days, nowMs: io.clock.nowMs() };
    const installDir = flags['install-dir'] || out;
    if (!isAbsolute(installDir)) throw new Error('-install-dir must be an absolute path');
    const hasApplicationHosts = flags['application-hosts'];
    if (flags.update) {
      const home = flags.primary || out;
      const authority = () =>
        readAuthority(
          flags.ca || join(home, CA_FILE),
          flags['ca-key'] || join(home, CA_KEY_FILE),
          validity.nowMs,
        );
      return updateCluster(out, {
        addresses: address,
        allowsAutoEncrypt: isGiven('auto-encrypt') ? flags['auto-encrypt'] : undefined,
        authority,
        dataDir: isGiven('data-dir') ? flags['data-dir'] : undefined,
        datacenter,
        hasApplicationHosts,
        installDir: flags['install-dir'] || undefined,
        validity,
      });
    }
    const cluster = { addresses, dataDir: flags['data-dir'], datacenter, installDir, names, validity };
    const primary = primaryToJoin(flags.primary, flags['replication-token-file'], flags);
    const ofPrimary = (file: string) => (primary === undefined ? '' : join(flags.primary, file));
    const [ca, caKey] = [flags.ca || ofPrimary(CA_FILE), flags['ca-key'] || ofPrimary(CA_KEY_FILE)];
    const adopted = ca === '' && caKey === '' ? undefined : readAuthority(ca, caKey, validity.nowMs);
    const files = await filesOf({ ...cluster, adopted, primary, allowsAutoEncrypt: flags['auto-encrypt'] });
    save(out, hasApplicationHosts ? forApplicationHosts(files, names) : files);
    const steps = nextSteps(out, cluster, primary === undefined ? undefined : resolve(flags.primary));
    const bindStep = clientBindAddress(addresses) === undefined ? '' : IPV6_STEP;
    return steps + bindStep + (hasApplicationHosts ? nodeTokenStep(datacenter) : '');
  },
});

interface Cluster {
  /** Server addresses, in the same order as `names`. */
  readonly addresses: readonly string[];
  readonly names: readonly string[];
  readonly datacenter: string;
  readonly dataDir: string;
  readonly installDir: string;
  readonly validity: Validity;
  /** An existing CA to use instead of a new one. */
  readonly adopted: CertifiedKey | undefined;
  /** The datacenter to join, if this one is a secondary. */
  readonly primary: PrimaryDatacenter | undefined;
  readonly allowsAutoEncrypt: boolean;
}

/** @throws Error if a flag is missing, or the new datacenter's name or an address is already the primary's */
function primaryToJoin(
  folder: string,
  tokenFile: string,
  own: { readonly address: readonly string[]; readonly datacenter: string },
): PrimaryDatacenter | undefined {
  if (folder === '' && tokenFile === '') return undefined;
  if (folder === '' || tokenFile === '')
    throw new Error('-primary and -replication-token-file must be given together');
  const primary = readPrimaryDatacenter(folder, tokenFile);
  if (own.datacenter === primary.name)
    throw new Error(`-datacenter must differ from the primary datacenter, ${primary.name}`);
  if (own.address.length === 0) throw new Error('-primary requires -address, once for each new server');
  const taken = own.address.find((each) => primary.addresses.includes(each));
  if (taken !== undefined) throw new Error(`-address ${taken} is a server of ${primary.name}`);
  return primary;
}

/** @throws Error unless the files hold a valid CA and its key */
function readAuthority(certFile: string, keyFile: string, nowMs: number): CertifiedKey {
  if (certFile === '' || keyFile === '') throw new Error('-ca and -ca-key must be given together');
  const read = (path: string) => readNamedFile(path, 'Error reading CA: ', readPemFile);
  const authority = { cert: read(certFile), key: read(keyFile) };
  try {
    const certificate = new X509Certificate(authority.cert);
    if (!certificate.ca) throw new Error('it is not a CA certificate');
    if (!certificate.checkPrivateKey(createPrivateKey(authority.key)))
      throw new Error(`${keyFile} is not its key`);
    if (certificate.validToDate.getTime() <= nowMs) throw new Error('it has expired');
  } catch (error) {
    throw new Error(`Cannot adopt ${certFile}: ${messageOf(error)}`);
  }
  return authority;
}

/** @throws Error for an invalid flag, including names that are not valid in a certificate */
function check(
  count: number,
  given: { readonly address: readonly string[]; readonly datacenter: string; readonly days: number },
): void {
  const { address, datacenter, days } = given;
  if (count < 1 || count > MAX_SERVERS) throw new Error(`-servers must be between 1 and ${MAX_SERVERS}`);
  if (address.length > 0 && address.length !== count)
    throw new Error(`-address must be given once for each of ${count} servers, not ${address.length} times`);
  const invalid = address.find((each) => isIP(each) === 0 && !/^[A-Za-z0-9.-]+$/.test(each));
  if (invalid !== undefined)
    throw new Error(`-address ${JSON.stringify(invalid)} is not an IP address or host name`);
  if (!/^[a-z0-9_-]+$/.test(datacenter))
    throw new Error('-datacenter may only hold lower-case letters, digits, dashes and underscores');
  if (days < 1) throw new Error('-days must be positive');
}

/**
 * Maps paths below `out` to file contents. In a primary datacenter the management token is last, so its
 * presence marks a complete run.
 */
async function filesOf(cluster: Cluster): Promise<ReadonlyMap<string, string>> {
  const { addresses, adopted, allowsAutoEncrypt, dataDir, datacenter, installDir, names, primary, validity } =
    cluster;
  const { createCaCertificate: createAuthority } = await import('../../tls/certificate.ts');
  // The CA must outlive the leaf certificates in order to sign their renewals.
  const authority =
    adopted ?? createAuthority({ ...validity, days: 2 * validity.days, permittedDomains: [] });
  const [management, discovery] = [randomUUID(), randomUUID()];
  const { agent, gateway } = primary?.tokens ?? { agent: randomUUID(), gateway: randomUUID() };
  const shared = {
    datacenter,
    ...(primary !== undefined && { primary_datacenter: primary.name }),
    data_dir: dataDir,
    retry_join: addresses,
    encrypt: primary?.gossipKey ?? randomBytes(32).toString('base64'),
    // Plain HTTP and DNS stay on loopback.
    ports: { https: HTTPS_PORT },
    // monitoring/prometheus.yml relies on it.
    telemetry: { prometheus_retention_time: '24h', disable_hostname: true },
  };
  const acl = { enabled: true, default_policy: 'deny', enable_token_persistence: true };
  const files = new Map<string, string>();
  // A secondary gets no copies of the operator's files, which would go out of date in a rotation.
  if (primary === undefined) files.set(CA_FILE, authority.cert);
  if (adopted === undefined) files.set(CA_KEY_FILE, authority.key);
  else if (primary === undefined)
    files.set('join.json', jsonFile({ retry_join: addresses, encrypt: shared.encrypt }));

  const installation = { servers: names.length, dataDir };

  /** @param address undefined for client agents, which share a folder */
  async function addAgent(folder: string, address: string | undefined, own: object): Promise<void> {
    const { cert, key } = await agentCertificate(authority, validity, datacenter, address);
    const config = {
      ...shared,
      ...(address !== undefined && recommendedConfig(installation)),
      ...listenerSettings(address),
      tls: {
        defaults: {
          ...certificatePaths(join(installDir, folder)),
          verify_incoming: true,
          verify_outgoing: true,
        },
        https: { verify_incoming: false },
        internal_rpc: { verify_server_hostname: true },
      },
      ...own,
    };
    files.set(`${folder}/agent.json`, jsonFile(config));
    files
      .set(`${folder}/ca.pem`, authority.cert)
      .set(`${folder}/cert.pem`, cert)
      .set(`${folder}/key.pem`, key);
  }

  const initial = {
    initial_management: management,
    initial_agent: agent,
    initial_gateway: gateway,
    initial_discovery: discovery,
  };
  const serverSettings =
    primary === undefined
      ? { acl: { ...acl, tokens: { agent, ...initial } } }
      : {
          retry_join_wan: primary.addresses,
          acl: {
            ...acl,
            enable_token_replication: true,
            tokens: { agent, replication: primary.tokens.replication },
          },
        };
  for (const [i, name] of names.entries())
    await addAgent(name, addresses[i], {
      node_name: name,
      server: true,
      bootstrap_expect: names.length,
      ...(allowsAutoEncrypt && { auto_encrypt: { allow_tls: true } }),
      ...serverSettings,
    });
  await addAgent('client', undefined, {
    bind_addr: clientBindAddress(addresses),
    acl: { ...acl, tokens: { agent } },
  });
  const recommended = recommendedFor('gateway', installation).map(
    ({ name, value, effect }) => `# ${effect}.\n${assignment(name, value)}\n`,
  );
  files.set('gateway/ca.pem', authority.cert).set(
    'gateway/gateway.env',
    // If an editor adds a BOM, systemd and shells lose only the first line.
    `# Settings for proconsul-gateway -config-file
GATEWAY_NODES=${addresses.map(serverUrl).join(',')}
GATEWAY_NODES_CA="${join(installDir, 'gateway/ca.pem')}"
GATEWAY_NODES_TLS_NAMES=server.${datacenter}.consul,client.${datacenter}.consul
${allowsAutoEncrypt ? 'GATEWAY_NODES_AUTO_ENCRYPT=true\n' : ''}GATEWAY_DATACENTER=${datacenter}
GATEWAY_TOKEN=${gateway}
${recommended.join('')}`,
  );
  if (primary !== undefined) return files;
  return files.set('discovery.token', `${discovery}\n`).set('management.token', `${management}\n`);
}

/**
 * Writes the files with owner-only permissions. @throws Error before writing anything if one already exists
 */
function save(out: string, files: ReadonlyMap<string, string>): void {
  const existing = [...files.keys()].map((name) => join(out, name)).find((path) => existsSync(path));
  if (existing !== undefined) throw new Error(`${existing} already exists.`);
  for (const [name, content] of files) {
    const path = join(out, name);
    try {
      makeFolder(dirname(path), 0o700);
      writeFileSync(path, content, { mode: 0o600, flag: 'wx' });
    } catch (error) {
      throw new Error(`open ${path}: ${systemText(error)}`);
    }
  }
}

const nextSteps = (
  out: string,
  { installDir, names }: Pick<Cluster, 'installDir' | 'names'>,
  primaryFolder: string | undefined,
) => `==> Saved the files of a secured cluster to ${out}

Copy ${names.join(', ')}, client and gateway to ${installDir === out ? 'the same path' : installDir} on their machines.
${primaryFolder === undefined ? 'Keep the other files here: they grant full access to the cluster.' : `The CA and the tokens in ${primaryFolder} are valid in this datacenter too.`}

  each server         proconsul agent -config-file ${installDir}/server1/agent.json     # use that server's folder
  other machines      proconsul agent -config-file ${installDir}/client/agent.json
  the gateway         proconsul-gateway -config-file ${installDir}/gateway/gateway.env

API requests need a token:

  export CONSUL_HTTP_TOKEN=$(cat ${primaryFolder ?? out}/management.token)
  curl -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" http://127.0.0.1:8500/v1/catalog/nodes
`;

const IPV6_STEP = `
Client agents select an IPv6 address. On a machine with several, add -bind ADDRESS.
`;

const nodeTokenStep = (datacenter: string) => `
Each client agent needs its own token in acl.tokens.agent:

  proconsul acl token create -node-identity NODE_NAME:${datacenter}
`;
