/** Wire schemas for mesh and gateway config entries. They are stored and returned, but have no effect. */

import { INDEXES } from './catalog.ts';
import { CONFIG_ENTRY_FIELDS } from './config-entry-fields.ts';
import {
  bool,
  choice,
  int,
  listOf,
  mapOf,
  optional,
  type Schema,
  type Static,
  type StructSchema,
  struct,
  text,
  type Uint64,
  unionOf,
} from './schema.ts';

const optionalText = optional(text());

export type ConfigEntryKind = keyof typeof CONFIG_ENTRY_FIELDS;

export function isConfigEntryKind(kind: string): kind is ConfigEntryKind {
  return Object.hasOwn(CONFIG_ENTRY_FIELDS, kind);
}

/** The schema of an entry in a write request, without indexes. */
export function configEntrySchema(kind: ConfigEntryKind): StructSchema {
  return struct('', {
    Kind: choice('', kind),
    Name: text(),
    ...CONFIG_ENTRY_FIELDS[kind],
    Meta: optional(mapOf(text())),
  });
}

/** `Kind` and `Name`, then the fields of the kind in wire order, empty ones left out where Consul does, `Meta` last. */
export interface ConfigEntryDefinition {
  readonly Kind: ConfigEntryKind;
  readonly Name: string;
  readonly [field: string]: unknown;
}
export const ConfigEntryDefinition: Schema<ConfigEntryDefinition> = unionOf(
  '',
  ...Object.keys(CONFIG_ENTRY_FIELDS).filter(isConfigEntryKind).map(configEntrySchema),
) as Schema<ConfigEntryDefinition>;

export interface ConfigEntry extends ConfigEntryDefinition {
  /** A hash of the entry's content. */
  readonly Hash: Uint64;
  readonly CreateIndex: number;
  readonly ModifyIndex: number;
}

export const GatewayService = struct('A service behind a gateway.', {
  Gateway: struct('', { Name: text() }),
  Service: struct('', { Name: text() }),
  GatewayKind: text(),
  Port: optional(int()),
  Protocol: optionalText,
  Hosts: optional(listOf(text())),
  CAFile: optionalText,
  CertFile: optionalText,
  KeyFile: optionalText,
  SNI: optionalText,
  FromWildcard: optional(bool('Whether the service is included through the wildcard `*`.')),
  ...INDEXES,
});
export type GatewayService = Static<typeof GatewayService>;
