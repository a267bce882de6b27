/** Predicts from the list of agents whether the cluster refuses new extended Meta keys, so that a plan fails before its first write. */

import { extendedKeys, META_KEYS_HINT, META_KEYS_LEVEL, outdatedAgentsText } from '../catalog/meta-keys.ts';
import { POOL_PATH } from '../model/api/support.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { InstanceDefinition } from '../model/instance-definition.ts';
import { levelOfRelease } from '../wire/protocol-level.ts';
import type { Send } from './registry.ts';

/**
 * @param agent the node of an agent-local service
 * @returns why a new key would be refused; undefined also if the evidence is missing
 */
export type KeyPolicy = (agent: string | undefined) => string | undefined;

interface PoolAgent {
  readonly node: string;
  readonly role: string;
  readonly status: string;
  readonly version?: string;
  readonly isLeader: boolean;
  readonly allowsMetaKeys?: boolean;
}

/** Never rejects: without the list, the cluster decides at the write. */
export async function readKeyPolicy(send: Send): Promise<KeyPolicy> {
  const pool = await send({ method: 'GET', path: POOL_PATH, query: {} })
    .then((text): PoolAgent[] => JSON.parse(text).filter(({ status }: PoolAgent) => status !== 'left'))
    .catch(() => []);
  const outdated = pool.filter(({ version = '' }) => levelOfRelease(version) < META_KEYS_LEVEL);
  return (agent) => {
    const judge = pool.find(({ isLeader, node }) => (agent === undefined ? isLeader : node === agent));
    if (judge !== undefined && !judge.allowsMetaKeys && !outdated.includes(judge))
      return `Key contains invalid characters. ${META_KEYS_HINT}`;
    const receivers = outdated.filter(({ node, role }) => role === 'server' || node === agent);
    return receivers.length === 0
      ? undefined
      : `Key contains invalid characters: ${outdatedAgentsText(receivers.map(({ node }) => node).sort())}`;
  };
}

/** The extended keys that the instance and its sidecar do not have yet. */
export function newKeys(definition: ServiceDefinition, present: InstanceDefinition | undefined): string[] {
  const keysOf = (each?: ServiceDefinition) =>
    extendedKeys({ ...each?.Meta, ...each?.Connect?.SidecarService?.Meta });
  const held = keysOf(present?.Definition);
  return keysOf(definition).filter((key) => !held.includes(key));
}

export function refusedKey(
  policy: KeyPolicy | undefined,
  definition: ServiceDefinition,
  present: InstanceDefinition | undefined,
): { readonly key: string; readonly reason: string } | undefined {
  if (policy === undefined) return undefined;
  const [key] = newKeys(definition, present);
  if (key === undefined) return undefined;
  const reason = policy(present?.Source === 'floating' ? undefined : present?.Node);
  return reason === undefined ? undefined : { key, reason };
}
