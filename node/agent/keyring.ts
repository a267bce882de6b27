/** Gossip keys of the WAN pool and of each datacenter's LAN pool. A client agent reaches them through a server. */

import { listErrors, refused, toConsulError } from '../../shared/errors.ts';
import { badBase64At } from '../../shared/formats/base64.ts';
import type { Backend } from '../rpc/backend.ts';
import {
  catalogListDatacenters,
  internalKeyringOperation,
  internalKeyringRelay,
  type KeyringArgs,
  type KeyringResult,
} from '../rpc/endpoints.ts';
import { toKeyringResult } from '../server/keyring-result.ts';
import type { Pools } from './pools.ts';

export interface KeyringParts {
  readonly isServer: boolean;
  readonly datacenter: string;
  readonly pools: Pools;
  readonly backend: Backend;
}

/** @throws ConsulError 500 listing the errors of each pool, after all pools were queried */
export async function keyringOperation(
  parts: KeyringParts,
  args: KeyringArgs,
  isLocalOnly: boolean,
  token: string,
): Promise<readonly KeyringResult[]> {
  const keyProblem = problemOf(args);
  const responses: KeyringResult[] = [];
  // An error here, such as a server that needs an upgrade, ends the operation before any pool has changed.
  if (!isLocalOnly && !parts.isServer && keyProblem === undefined)
    responses.push(
      ...(await parts.backend.write(
        internalKeyringRelay,
        { ...args, pool: 'wan' },
        { datacenter: '', token },
      )),
    );
  if (!isLocalOnly && parts.pools.wan !== undefined)
    responses.push(
      keyProblem === undefined ? await onWan(parts, args) : failed(parts.datacenter, true, keyProblem),
    );
  for (const datacenter of isLocalOnly ? [parts.datacenter] : await datacenters(parts.backend)) {
    if (keyProblem === undefined) responses.push(...(await onLan(parts, datacenter, args, token)));
    else responses.push(failed(datacenter, false, keyProblem));
  }
  const errors = responses.flatMap(errorsOf);
  if (errors.length > 0) throw refused(listErrors(errors));
  return responses;
}

async function onWan({ datacenter, pools }: KeyringParts, args: KeyringArgs): Promise<KeyringResult> {
  if (pools.wan === undefined) throw refused('WAN pool is not running');
  const key = Buffer.from(args.key, 'base64');
  const result = await pools.wan.keyOperation(args.operation, key, args.relayFactor);
  return toKeyringResult(result, datacenter, true);
}

/** Converts errors to results, so that an unreachable datacenter does not hide the others. */
async function onLan(
  { backend, isServer }: KeyringParts,
  datacenter: string,
  args: KeyringArgs,
  token: string,
): Promise<readonly KeyringResult[]> {
  try {
    if (isServer) return [await backend.write(internalKeyringOperation, args, { datacenter, token })];
    return await backend.write(internalKeyringRelay, { ...args, pool: 'lan' }, { datacenter, token });
  } catch (error) {
    return [failed(datacenter, false, toConsulError(error).message)];
  }
}

async function datacenters(backend: Backend): Promise<readonly string[]> {
  const options = { datacenter: '', token: '', consistency: 'stale' } as const;
  return (await backend.read(catalogListDatacenters, {}, options)).value;
}

/** Returns Go's error message if the key is not valid base64. */
function problemOf({ key, operation }: KeyringArgs): string | undefined {
  const badByte = operation === 'list' ? undefined : badBase64At(key);
  return badByte === undefined ? undefined : `illegal base64 data at input byte ${badByte}`;
}

function failed(datacenter: string, isWan: boolean, error: string): KeyringResult {
  return {
    WAN: isWan,
    Datacenter: datacenter,
    Messages: {},
    Keys: {},
    PrimaryKeys: {},
    NumNodes: 0,
    Error: error,
  };
}

function errorsOf(response: KeyringResult): string[] {
  if (response.Error === '') return [];
  const pool = response.WAN ? 'WAN' : `${response.Datacenter} (LAN)`;
  const messages = Object.entries(response.Messages).map(([node, message]) => `${node}: ${message}`);
  return [`${pool} error: ${response.Error}`, ...messages];
}
