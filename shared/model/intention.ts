/**
 * Intentions, the access rules between services. They are stored as one `service-intentions` entry per
 * destination and exposed individually.
 */

import type { ConfigEntryDefinition } from './config-entry.ts';
import { anything, int, listOf, mapOf, optional, type Static, struct, text, uint64 } from './schema.ts';

export const INTENTIONS_KIND = 'service-intentions';
const DEFAULT_NAMESPACE = 'default';

const fields = {
  ID: optional(text()),
  Description: optional(text()),
  SourceNS: text(),
  SourceName: text('A service name, or `*` for all services.'),
  DestinationNS: text(),
  DestinationName: text('A service name, or `*` for all services.'),
  SourcePartition: optional(text()),
  DestinationPartition: optional(text()),
  SourcePeer: optional(text()),
  SourceSamenessGroup: optional(text()),
  SourceType: text('', { default: 'consul' }),
  Action: optional(text('`allow` or `deny`.')),
  Permissions: optional(listOf(anything(), 'Per-request (L7) rules, as an alternative to `Action`.')),
  Meta: optional(mapOf(text())),
  Precedence: int('The matching intention with the highest precedence applies.'),
  CreatedAt: text('', { format: 'date-time' }),
  UpdatedAt: text('', { format: 'date-time' }),
  CreateIndex: uint64(),
  ModifyIndex: uint64(),
};
export const Intention = struct('An access rule between two services.', fields, { name: 'Intention' });
export type Intention = Static<typeof Intention>;

/** An intention in a write request. Server-computed fields are ignored. */
export const IntentionDefinition = struct('', fields, {
  drops: ['Hash', 'DefaultAddr', 'DefaultPort', 'JWT'],
});

/** One of an entry's `Sources`. */
export interface IntentionSource {
  readonly Name: string;
  readonly Peer?: string;
  readonly Partition?: string;
  readonly Namespace?: string;
  readonly SamenessGroup?: string;
  readonly Action?: string;
  readonly Permissions?: unknown[];
  readonly Precedence: number;
  readonly LegacyID?: string;
  readonly Type: string;
  readonly Description?: string;
  readonly LegacyMeta?: Record<string, string>;
  readonly LegacyCreateTime?: string;
  readonly LegacyUpdateTime?: string;
}

export function sourcesOf(entry: ConfigEntryDefinition): readonly IntentionSource[] {
  return (entry.Sources ?? []) as readonly IntentionSource[];
}

/**
 * Assigns precedence and sorts by it. An exact name outranks a wildcard, and the destination outweighs the
 * source.
 */
export function byPrecedence<Source extends { readonly Name: string }>(
  destination: string,
  sources: readonly Source[],
): (Source & { readonly Precedence: number })[] {
  const exact = destination === '*' ? 6 : 9;
  return sources
    .map((source) => ({ ...source, Precedence: source.Name === '*' ? exact - 1 : exact }))
    .sort((a, b) => b.Precedence - a.Precedence);
}

/** Expands a config entry into one intention per source. */
export function intentionsOf(
  entry: ConfigEntryDefinition & { readonly CreateIndex: number; readonly ModifyIndex: number },
): Intention[] {
  const { CreateIndex, ModifyIndex, Name } = entry;
  return sourcesOf(entry).map((source) => ({
    ...(source.LegacyID !== undefined && { ID: source.LegacyID }),
    ...(source.Description !== undefined && { Description: source.Description }),
    SourceNS: source.Namespace ?? DEFAULT_NAMESPACE,
    SourceName: source.Name,
    DestinationNS: DEFAULT_NAMESPACE,
    DestinationName: Name,
    ...(source.Partition !== undefined && { SourcePartition: source.Partition }),
    ...(source.Peer !== undefined && { SourcePeer: source.Peer }),
    ...(source.SamenessGroup !== undefined && { SourceSamenessGroup: source.SamenessGroup }),
    SourceType: source.Type,
    ...(source.Action !== undefined && { Action: source.Action }),
    ...(source.Permissions !== undefined && { Permissions: source.Permissions }),
    ...(source.LegacyMeta !== undefined && { Meta: source.LegacyMeta }),
    Precedence: source.Precedence,
    CreatedAt: source.LegacyCreateTime ?? NEVER,
    UpdatedAt: source.LegacyUpdateTime ?? NEVER,
    CreateIndex,
    ModifyIndex,
  }));
}

const NEVER = '0001-01-01T00:00:00Z';
