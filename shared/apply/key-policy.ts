/** Predicts from the list of agents whether the cluster refuses new extended Meta keys, so that a plan fails before its first write. */

import { extendedKeys, META_KEYS_HINT } from '../catalog/meta-keys.ts';
import { POOL_PATH } from '../model/api/support.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { InstanceDefinition } from '../model/instance-definition.ts';
import type { Send } from './registry.ts';

/** `agent` is the node of an agent-local service. */
export interface KeyPolicy {
  /** Why a new key would be refused. Undefined also if the evidence is missing. */
  refusal(agent: string | undefined): string | undefined;
  /** Whether the list shows the agent whose setting decides. */
  isKnown(agent: string | undefined): boolean;
}

interface PoolAgent {
  readonly node: string;
  readonly status: string;
  readonly isLeader: boolean;
  readonly allowsMetaKeys?: boolean;
}

/** Never rejects: without the list, the cluster decides at the write. */
export async function readKeyPolicy(send: Send): Promise<KeyPolicy> {
  const pool = await send({ method: 'GET', path: POOL_PATH, query: {} })
    .then((text): PoolAgent[] => JSON.parse(text).filter(({ status }: PoolAgent) => status !== 'left'))
    .catch(() => []);
  const judgeOf = (agent: string | undefined) =>
    pool.find(({ isLeader, node }) => (agent === undefined ? isLeader : node === agent));
  const refusal = (agent: string | undefined) => {
    const judge = judgeOf(agent);
    return judge === undefined || judge.allowsMetaKeys
      ? undefined
      : `Key contains invalid characters. ${META_KEYS_HINT}`;
  };
  return { refusal, isKnown: (agent) => judgeOf(agent) !== undefined };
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
  const reason = policy.refusal(agentOf(present));
  return reason === undefined ? undefined : { key, reason };
}

/** For a plan that adds a key to this instance. */
export function keyWarnings(
  policy: KeyPolicy | undefined,
  present: InstanceDefinition | undefined,
): string[] {
  return policy === undefined || policy.isKnown(agentOf(present))
    ? []
    : [
        'cannot tell whether extended_meta_keys is set; without it, a new Meta key with ".", "/" or ":" is refused',
      ];
}

function agentOf(present: InstanceDefinition | undefined): string | undefined {
  return present?.Source === 'floating' ? undefined : present?.Node;
}
