/** Reads what a secondary datacenter shares with the primary from the directory that `init` wrote for the primary. */

import { join } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import { envVariables } from '../../../shared/formats/env-file.ts';
import { readNamedFile, readTextFile } from '../../../shared/node/text-file.ts';

export interface PrimaryDatacenter {
  readonly name: string;
  /** Server addresses. */
  readonly addresses: readonly string[];
  readonly gossipKey: string;
  /** Secrets of global tokens that exist in the primary. */
  readonly tokens: { readonly agent: string; readonly gateway: string; readonly replication: string };
}

/** @throws Error that names the file and the setting that is missing or invalid */
export function readPrimaryDatacenter(folder: string, replicationTokenFile: string): PrimaryDatacenter {
  const read = (path: string) => readNamedFile(path, 'Error reading the primary datacenter: ', readTextFile);
  const [serverFile, gatewayFile] = [join(folder, 'server1/agent.json'), join(folder, 'gateway/gateway.env')];
  const server = parseJson(read(serverFile), serverFile);
  const name = textAt(server, 'datacenter', serverFile);
  const primaryName = valueAt(server, 'primary_datacenter') ?? name;
  if (primaryName !== name)
    throw new Error(`${folder} holds the secondary datacenter ${name}; use the directory of ${primaryName}`);
  const addresses = valueAt(server, 'retry_join');
  if (
    !Array.isArray(addresses) ||
    addresses.length === 0 ||
    addresses.some((each) => typeof each !== 'string')
  )
    throw new Error(`${serverFile} lists no servers in retry_join`);
  const replication = readNamedFile(replicationTokenFile, 'Error reading token: ', readTextFile).trim();
  if (!/^\S+$/.test(replication)) throw new Error(`${replicationTokenFile} must hold only a token's secret`);
  return {
    name,
    // A port in `retry_join` is that of LAN gossip.
    addresses: addresses.map((each: string) => each.replace(/^(?:\[(.*)\]|([^:\s]*)):\d+$/, '$1$2')),
    gossipKey: textAt(server, 'encrypt', serverFile),
    tokens: {
      agent: textAt(server, 'acl.tokens.agent', serverFile),
      gateway: textAt(envVariables(read(gatewayFile), gatewayFile), 'GATEWAY_TOKEN', gatewayFile),
      replication,
    },
  };
}

function parseJson(text: string, file: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw new Error(`${file} is not JSON: ${messageOf(error)}`);
  }
}

function textAt(settings: unknown, path: string, file: string): string {
  const value = valueAt(settings, path);
  if (typeof value !== 'string' || value === '') throw new Error(`${file} does not set ${path}`);
  return value;
}

function valueAt(settings: unknown, path: string): unknown {
  let value = settings;
  for (const key of path.split('.'))
    value = typeof value === 'object' && value !== null ? Reflect.get(value, key) : undefined;
  return value;
}
