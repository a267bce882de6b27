/** `init -update`: changes the servers in the files of an existing cluster, and keeps its secrets. */

import { X509Certificate } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import { envVariables } from '../../../shared/formats/env-file.ts';
import { readNamedFile } from '../../../shared/node/text-file.ts';
import { RECOMMENDED } from '../../../shared/recommended-settings.ts';
import { makeFolder, writeFileAtomic } from '../../agent/data-dir.ts';
import type { CertifiedKey } from '../../tls/credentials.ts';
import {
  type AgentFile,
  agentCertificate,
  CLIENT_FILE,
  certificatePaths,
  type Files,
  forApplicationHosts,
  GATEWAY_FILE,
  listenerSettings,
  serverUrl,
  type Validity,
  withSettings,
} from './init-files.ts';

interface Update {
  /** Of all servers that the cluster should have. */
  readonly addresses: readonly string[];
  readonly datacenter: string;
  readonly hasApplicationHosts: boolean;
  /** Undefined without its flag, like the next two. */
  readonly installDir: string | undefined;
  readonly dataDir: string | undefined;
  readonly allowsAutoEncrypt: boolean | undefined;
  /** Called only for a new server, so that the CA's key can otherwise be stored elsewhere. */
  readonly authority: () => CertifiedKey;
  readonly validity: Validity;
}

interface Server {
  readonly folder: string;
  readonly name: string;
  readonly address: string;
}

interface FormerServers {
  readonly addresses: readonly string[];
  readonly names: readonly string[];
}

const SERVER_NAME = /^server\d+$/;

/**
 * An interrupted update is completed by the next one.
 *
 * @returns the command's output
 * @throws Error before writing anything if a file is invalid, or the files seem to be another cluster's
 */
export async function updateCluster(out: string, update: Update): Promise<string> {
  const { addresses, datacenter } = update;
  const { datacenter: found, retry_join = [] } = readSettings(join(out, CLIENT_FILE));
  if (found !== datacenter)
    throw new Error(`${out} holds the datacenter ${found}, but -datacenter is ${datacenter}`);
  const known = readServers(out, [...addresses, ...retry_join]);
  const servers = known.filter(({ address }) => addresses.includes(address));
  const former = known.filter((server) => !servers.includes(server));
  const [model] = servers;
  if (model === undefined)
    throw new Error(
      `-address must include one of the servers in ${out}: ${known.map(({ address }) => address).join(', ')}`,
    );
  const settings = readSettings(join(out, model.folder, 'agent.json'));
  requireUnchanged(settings, update);
  const deleted = deletedServers(out, known, settings, addresses);

  const paths = [...known.map(({ folder }) => `${folder}/agent.json`), CLIENT_FILE, GATEWAY_FILE];
  if (existsSync(join(out, 'join.json'))) paths.push('join.json');
  const before = new Map(paths.map((path) => [path, read(join(out, path))]));
  let files: Files = before;
  // The cluster may still have a member with a deleted folder's name.
  let last = Math.max(
    ...known.map(({ folder }) => numberOf(folder) + deleted.addresses.length),
    ...deleted.names.map(numberOf),
  );
  for (const address of addresses) {
    if (servers.some((server) => server.address === address)) continue;
    const name = `server${++last}`;
    const server = { address, folder: name, name };
    servers.push(server);
    files = new Map([...files, ...(await newServerFiles(server, join(out, model.folder), update))]);
  }
  files = withServerLists(files, servers, {
    addresses: [...former.map(({ address }) => address), ...deleted.addresses],
    names: [...former.map(({ name }) => name), ...deleted.names],
  });
  if (update.installDir !== undefined) files = withInstallDir(files, update.installDir);
  if (update.hasApplicationHosts)
    files = forApplicationHosts(
      files,
      servers.map(({ name }) => name),
    );

  const changed = [...files].filter(([path, text]) => text !== before.get(path));
  for (const [path, text] of changed) {
    makeFolder(dirname(join(out, path)), 0o700);
    writeFileAtomic(join(out, path), text);
  }
  const saved = changed.map(([path]) => `==> Saved ${join(out, path)}\n`).join('');
  const quorum = minQuorumFor(settings, servers.length);
  if (quorum === settings.autopilot?.min_quorum) return saved || `The files in ${out} are up to date\n`;
  return `${saved}
A running cluster keeps its min_quorum. Once it has these servers, run:

  proconsul operator autopilot set-config -min-quorum=${quorum}
`;
}

const numberOf = (name: string) => Number(name.replace('server', ''));
const read = (path: string) => readNamedFile(path, 'Error reading the cluster: ');

function readSettings(path: string): AgentFile {
  const text = read(path);
  let settings: AgentFile;
  try {
    settings = { ...JSON.parse(text) };
  } catch {
    // The parser's message quotes the file, which holds secrets.
    throw new Error(`${path} must be JSON without comments`);
  }
  for (const key of ['retry_join', 'floating_hosts'] as const)
    if (!Array.isArray(settings[key] ?? [])) throw new Error(`${key} in ${path} must be a list`);
  return settings;
}

function readServers(out: string, listed: readonly string[]): Server[] {
  return readdirSync(out)
    .filter((folder) => SERVER_NAME.test(folder) && existsSync(join(out, folder, 'agent.json')))
    .map((folder) => {
      const settings = readSettings(join(out, folder, 'agent.json'));
      const address = addressOf(settings, join(out, folder, 'cert.pem'), listed);
      return { folder, name: settings.node_name || folder, address };
    });
}

/** Prefers an address from `listed`, because the operator may have changed `bind_addr`. */
function addressOf(settings: AgentFile, certFile: string, listed: readonly string[]): string {
  const { addresses, advertise_addr, bind_addr } = settings;
  const configured = [bind_addr, advertise_addr, addresses?.https].find((each) =>
    listed.includes(each ?? ''),
  );
  if (configured !== undefined) return configured;
  if (bind_addr !== undefined && !existsSync(certFile)) return bind_addr;
  const name = hostName(certFile);
  return listed.includes(name) ? name : (bind_addr ?? name);
}

/** Only its certificate records a server's host name. */
function hostName(certFile: string): string {
  const text = read(certFile);
  try {
    const name = new X509Certificate(text).subjectAltName?.match(/DNS:([^,]+)/)?.[1];
    if (name === undefined) throw new Error('it has no DNS name');
    return name;
  } catch (error) {
    throw new Error(`Cannot read the server's address from ${certFile}: ${messageOf(error)}`);
  }
}

function requireUnchanged(
  { auto_encrypt, data_dir }: AgentFile,
  { allowsAutoEncrypt, dataDir }: Update,
): void {
  const refusal = (flag: string) =>
    new Error(`-update cannot change ${flag}. Omit the flag, and edit the files`);
  if (dataDir !== undefined && dataDir !== data_dir) throw refusal('-data-dir');
  if (allowsAutoEncrypt !== undefined && allowsAutoEncrypt !== (auto_encrypt?.allow_tls ?? false))
    throw refusal('-auto-encrypt');
}

/** The former servers that are still listed, but have no folder. `bootstrap_expect` tells them from entries that the operator added. */
function deletedServers(
  out: string,
  known: readonly Server[],
  { bootstrap_expect = 0, floating_hosts = [] }: AgentFile,
  wanted: readonly string[],
): FormerServers {
  const { retry_join = [] } = readSettings(join(out, CLIENT_FILE));
  const gateway = read(join(out, GATEWAY_FILE));
  const others = retry_join.filter((entry) => !known.some(({ address }) => address === entry));
  const missing = bootstrap_expect - (retry_join.length - others.length);
  const addresses = others.filter((entry) => !wanted.includes(entry) && gateway.includes(serverUrl(entry)));
  const unexplained = missing - others.filter((entry) => wanted.includes(entry)).length;
  if (unexplained <= 0) return { addresses: [], names: [] };
  if (addresses.length > unexplained)
    throw new Error(
      `A server's folder in ${out} is missing, and its address is one of ${addresses.join(', ')}. Restore the folder, or remove the address from the files and lower bootstrap_expect`,
    );
  const names = floating_hosts.filter(
    (host) => SERVER_NAME.test(host) && !known.some(({ name }) => name === host),
  );
  return { addresses, names: names.length === addresses.length ? names : [] };
}

/** Copies the settings and secrets of the server in the directory `model`. `agent.json` is last, and so marks a complete folder. */
async function newServerFiles(
  { address, folder, name }: Server,
  model: string,
  update: Update,
): Promise<Files> {
  const [authority, trusted] = [update.authority(), read(join(model, 'ca.pem'))];
  if (!trusted.includes(authority.cert.trim())) throw new Error(`The CA is not in ${join(model, 'ca.pem')}`);
  const { cert, key } = await agentCertificate(authority, update.validity, update.datacenter, address);
  const listeners = listenerSettings(address);
  const config = withSettings(read(join(model, 'agent.json')), ({ addresses, tls }) => {
    const certFile = tls?.defaults?.cert_file;
    if (typeof certFile !== 'string')
      throw new Error(`${join(model, 'agent.json')} does not set tls.defaults.cert_file`);
    return {
      node_name: name,
      node_id: undefined,
      advertise_addr: undefined,
      advertise_addr_wan: undefined,
      ...listeners,
      addresses: { ...addresses, ...listeners.addresses },
      tls: { ...tls, defaults: { ...tls?.defaults, ...certificatePaths(join(certFile, '../..', folder)) } },
    };
  });
  return new Map([
    [`${folder}/ca.pem`, trusted],
    [`${folder}/cert.pem`, cert],
    [`${folder}/key.pem`, key],
    [`${folder}/agent.json`, config],
  ]);
}

/** Keeps the order of each list, and entries that the operator added. */
function withServerLists(files: Files, servers: readonly Server[], former: FormerServers): Files {
  const updated = (
    list: readonly string[],
    removed: readonly string[],
    entryOf: (server: Server) => string,
  ) => [...new Set([...list.filter((entry) => !removed.includes(entry)), ...servers.map(entryOf)])];
  const ofGateway = (text: string) =>
    text.replace(/^([ \t]*(?:export[ \t]+)?GATEWAY_NODES[ \t]*=)[ \t]*(.*)/gm, (_, start, value) => {
      const urls = envVariables(`URLS=${value}`, GATEWAY_FILE).URLS?.match(/[^,\s]+/g) ?? [];
      return `${start}${updated(urls, former.addresses.map(serverUrl), ({ address }) => serverUrl(address)).join(',')}`;
    });
  const ofAgent = (text: string) =>
    withSettings(text, ({ autopilot, bootstrap_expect, floating_hosts: hosts, retry_join = [] }) => ({
      retry_join: updated(retry_join, former.addresses, ({ address }) => address),
      floating_hosts: hosts?.length ? updated(hosts, former.names, ({ name }) => name) : hosts,
      // With a sole server's value, a new server would form its own cluster.
      bootstrap_expect: bootstrap_expect && servers.length,
      autopilot: autopilot && {
        ...autopilot,
        min_quorum: minQuorumFor({ autopilot, bootstrap_expect: bootstrap_expect ?? 0 }, servers.length),
      },
    }));
  return new Map(
    [...files].map(([path, text]) => {
      if (path === GATEWAY_FILE) return [path, ofGateway(text)];
      return [path, path.endsWith('.json') ? ofAgent(text) : text];
    }),
  );
}

/** Keeps a value that the operator chose. */
function minQuorumFor({ autopilot, bootstrap_expect }: AgentFile, servers: number): number | undefined {
  const { value } = RECOMMENDED['autopilot.min_quorum'];
  const isGenerated = bootstrap_expect && autopilot?.min_quorum === value({ servers: bootstrap_expect });
  return isGenerated ? value({ servers }) : autopilot?.min_quorum;
}

/** Keeps the paths that point outside a machine's folder. */
function withInstallDir(files: Files, installDir: string): Files {
  const moved = (path: unknown, file: string) =>
    typeof path === 'string' && path.endsWith(join('/', file)) ? join(installDir, file) : path;
  const updated = (path: string, text: string) => {
    if (path === GATEWAY_FILE)
      return text.replace(
        /(?<=\bGATEWAY_NODES_CA[ \t]*=[ \t]*")[^"\n]*/g,
        (ca) => `${moved(ca, 'gateway/ca.pem')}`,
      );
    if (!path.endsWith('/agent.json')) return text;
    return withSettings(text, ({ tls }) => {
      const defaults = { ...tls?.defaults };
      for (const [key, file] of Object.entries(certificatePaths(dirname(path))))
        defaults[key] = moved(defaults[key], file);
      return tls?.defaults ? { tls: { ...tls, defaults } } : {};
    });
  };
  return new Map([...files].map(([path, text]) => [path, updated(path, text)]));
}
