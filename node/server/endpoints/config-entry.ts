/** `ConfigEntry.*` and the gateway service queries. */

import { refused } from '../../../shared/errors.ts';
import {
  type ConfigEntryDefinition,
  type ConfigEntryKind,
  configEntrySchema,
  isConfigEntryKind,
} from '../../../shared/model/config-entry.ts';
import type { Uint64 } from '../../../shared/model/schema.ts';
import { compileFilter, matchingItems } from '../../lib/filter/apply.ts';
import {
  type ConfigEntryApplyArgs,
  catalogGatewayServices,
  configEntryApply,
  configEntryGet,
  configEntryList,
  configEntryReplicated,
  internalGatewayServiceDump,
  internalGatewayServiceSummary,
} from '../../rpc/endpoints.ts';
import { gatewayInstances, gatewayServices } from '../../state/catalog/gateway-queries.ts';
import { summarizeServices } from '../../state/catalog/service-summaries.ts';
import {
  allConfigEntries,
  configEntriesOfKind,
  configEntry,
  deleteConfigEntry,
  setConfigEntry,
} from '../../state/config-entries.ts';
import { deleteReplica, setReplica, UNREPLICATED_KIND } from '../../state/config-replicas.ts';
import { type Command, logCommand } from '../commands/commands.ts';
import { aggregated, readFromTables, writeByCommand } from './define.ts';

const setEntry = logCommand(
  'config-entry-set',
  (change, { entry, ifModifyIndex }: { entry: ConfigEntryDefinition; ifModifyIndex?: Uint64 }) =>
    setConfigEntry(change, entry, ifModifyIndex),
);

const deleteEntry = logCommand(
  'config-entry-delete',
  (change, { kind, name }: { kind: string; name: string }): true => {
    deleteConfigEntry(change, kind, name);
    return true;
  },
);

/**
 * A separate command, so that a server without CAS support stops instead of deleting unconditionally and
 * diverging.
 */
const deleteUnchangedEntry = logCommand(
  'config-entry-delete-cas',
  (change, { kind, name, ifModifyIndex }: { kind: string; name: string; ifModifyIndex: Uint64 }) =>
    deleteConfigEntry(change, kind, name, ifModifyIndex),
);

export const replicaSet = logCommand(
  ['config-replica-set', 11],
  (change, { entry }: { entry: ConfigEntryDefinition }) => setReplica(change, entry),
);

export const replicaDeleted = logCommand(
  ['config-replica-delete', 11],
  (change, { kind, name }: { kind: string; name: string }) => deleteReplica(change, kind, name),
);

const behindGateway = readFromTables(internalGatewayServiceDump, (tables, args) =>
  gatewayInstances(tables, args.gateway),
);

export const configEntryHandlers = [
  readFromTables(configEntryGet, (tables, args) => {
    refuseUnknownKind(args.kind);
    return configEntry(tables, args.kind, args.name);
  }),
  readFromTables(configEntryList, function* (tables, args) {
    const { kind, filter } = args;
    if (kind === '') return configEntriesOfKind(tables, kind);
    refuseUnknownKind(kind);
    const result = configEntriesOfKind(tables, kind);
    return {
      ...result,
      value: yield* matchingItems(compileFilter(configEntrySchema(kind), filter ?? ''), result.value),
    };
  }),
  readFromTables(configEntryReplicated, (tables) => {
    const all = allConfigEntries(tables);
    return { ...all, value: all.value.filter(({ Kind }) => Kind !== UNREPLICATED_KIND) };
  }),
  writeByCommand(configEntryApply, [setEntry, deleteEntry, deleteUnchangedEntry], applyCommand),
  readFromTables(catalogGatewayServices, (tables, args) => gatewayServices(tables, args.gateway)),
  behindGateway,
  aggregated(
    readFromTables(internalGatewayServiceSummary, function* (tables, args) {
      const result = yield* gatewayInstances(tables, args.gateway);
      return { ...result, value: yield* summarizeServices(result.value) };
    }),
    behindGateway,
    (args) => args,
    summarizeServices,
  ),
];

/** @throws ConsulError */
function applyCommand(args: ConfigEntryApplyArgs): Command<boolean> {
  if (args.op === 'delete') {
    refuseUnknownKind(args.kind);
    const { kind, name, index } = args;
    return index === undefined
      ? deleteEntry({ kind, name })
      : deleteUnchangedEntry({ kind, name, ifModifyIndex: index });
  }
  refuseUnknownKind(args.entry.Kind);
  if (args.entry.Name === '') throw refused('Name is required');
  return setEntry({ entry: args.entry, ...(args.op === 'cas' && { ifModifyIndex: args.index }) });
}

function refuseUnknownKind(kind: string): asserts kind is ConfigEntryKind {
  if (!isConfigEntryKind(kind)) throw refused(`invalid config entry kind: ${kind}`);
}
