/** Matches and updates intentions, which are stored as one `service-intentions` config entry per destination. */

import { refused } from '../../shared/errors.ts';
import type { ConfigEntry, ConfigEntryDefinition } from '../../shared/model/config-entry.ts';
import type { AuthorizeResponse } from '../../shared/model/connect.ts';
import {
  byPrecedence,
  INTENTIONS_KIND,
  type Intention,
  type IntentionSource,
  intentionsOf,
  sourcesOf,
} from '../../shared/model/intention.ts';
import type { Backend, CallOptions, ReadOptions } from './backend.ts';
import { isUpgradeRequired } from './call-level.ts';
import { configEntryApply, configEntryGet, configEntryHome, configEntryList } from './endpoints.ts';

/** Limit on CAS attempts under concurrent updates. */
const MAX_ATTEMPTS = 10;

interface Defaults {
  readonly acl: { readonly enabled: boolean; readonly defaultPolicy: string };
  readonly defaultIntentionPolicy: string;
}

export type SourcesUpdate = (sources: readonly IntentionSource[]) => readonly IntentionSource[];

/** Highest precedence first. */
export function sortedIntentions(entries: readonly ConfigEntry[]): Intention[] {
  return entries.flatMap(intentionsOf).sort((a, b) => b.Precedence - a.Precedence);
}

export function matching(
  intentions: readonly Intention[],
  by: 'source' | 'destination',
  service: string,
): Intention[] {
  const matches = (name: string): boolean => name === '*' || name === service;
  return intentions.filter((intention) =>
    by === 'destination'
      ? matches(intention.DestinationName)
      : hasLocalSource(intention) && matches(intention.SourceName),
  );
}

/**
 * Decides whether a service may connect. An L7 intention denies, because a connection has no request to match.
 *
 * @param intentions those of the destination, highest precedence first
 */
export function authorizeConnection(
  intentions: readonly Intention[],
  source: string,
  { acl, defaultIntentionPolicy }: Defaults,
): AuthorizeResponse {
  const [match] = matching(intentions, 'source', source);
  if (match !== undefined) {
    const { Action = '', DestinationName, Permissions = [], Precedence, SourceName } = match;
    const isL4 = Permissions.length === 0;
    const effect = isL4 ? `Action: ${Action.toUpperCase()}` : `Permissions: ${Permissions.length}`;
    return {
      Authorized: isL4 && Action === 'allow',
      Reason: `Matched ${isL4 ? 'L4' : 'L7'} intention: default/${SourceName} => default/${DestinationName} (Precedence: ${Precedence}, ${effect})`,
    };
  }
  return defaultIntentionPolicy
    ? { Authorized: defaultIntentionPolicy === 'allow', Reason: 'Default intention policy' }
    : {
        Authorized: !acl.enabled || acl.defaultPolicy === 'allow',
        Reason: 'Default behavior configured by ACLs',
      };
}

/** Updates the sources of one destination in a CAS loop. @throws ConsulError */
export async function updateSources(
  backend: Backend,
  options: CallOptions,
  destination: string,
  update: SourcesUpdate,
): Promise<void> {
  const key = { kind: INTENTIONS_KIND, name: destination };
  const atHome = await readingHome(backend, options, destination);
  for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
    const { value: stored } = await backend.read(configEntryGet, key, atHome);
    const Sources = byPrecedence(destination, update(stored === null ? [] : sourcesOf(stored)));
    if (Sources.length === 0 && stored === null) return;
    const index = stored?.ModifyIndex ?? 0;
    const entry: ConfigEntryDefinition = {
      Kind: INTENTIONS_KIND,
      Name: destination,
      Sources,
      ...(stored?.JWT !== undefined && { JWT: stored.JWT }),
      ...(stored?.Meta !== undefined && { Meta: stored.Meta }),
    };
    const isApplied = await backend.write(
      configEntryApply,
      Sources.length === 0 ? { op: 'delete', ...key, index } : { op: 'cas', entry, index },
      options,
    );
    if (isApplied) return;
  }
  throw refused('too many concurrent updates to the intentions of this service');
}

/** Finds the destination of the intention with this ID. */
export async function destinationOf(
  backend: Backend,
  options: CallOptions,
  id: string,
): Promise<string | undefined> {
  const args = { kind: INTENTIONS_KIND, filter: '' };
  const find = async (where: ReadOptions) => {
    const { value } = await backend.read(configEntryList, args, where);
    return value.find((entry) => sourcesOf(entry).some(({ LegacyID }) => LegacyID === id))?.Name;
  };
  // A new intention may not have been replicated yet. No entry has an empty name, so its home is the primary.
  return (
    (await find({ ...options, consistency: 'default' })) ?? find(await readingHome(backend, options, ''))
  );
}

/** The options of a read in the datacenter that applies writes. A secondary's copy lags, and has indexes of its own. */
async function readingHome(backend: Backend, options: CallOptions, name: string): Promise<ReadOptions> {
  const here: ReadOptions = { ...options, consistency: 'default' };
  try {
    const { value } = await backend.read(configEntryHome, { kind: INTENTIONS_KIND, name }, here);
    return { ...here, datacenter: value };
  } catch (error) {
    // Servers of 0.11.0 apply every write themselves.
    if (isUpgradeRequired(error)) return here;
    throw error;
  }
}

/** Imported intentions can name another cluster's services, whose names may equal local ones. */
function hasLocalSource({
  SourceNS,
  SourcePartition = 'default',
  SourcePeer,
  SourceSamenessGroup,
}: Intention): boolean {
  return (
    !SourcePeer &&
    !SourceSamenessGroup &&
    SourcePartition === 'default' &&
    ['default', '*'].includes(SourceNS)
  );
}
