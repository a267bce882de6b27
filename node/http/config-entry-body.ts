/** Reads the body of a configuration entry: keys in any case or in snake case, checked against the entry's kind. */

import { badRequest, listErrors } from '../../shared/errors.ts';
import {
  type ConfigEntryDefinition,
  type ConfigEntryKind,
  configEntrySchema,
  isConfigEntryKind,
} from '../../shared/model/config-entry.ts';
import { byPrecedence } from '../../shared/model/intention.ts';
import { fromTree, isTree, readTree, SchemaError } from '../../shared/model/read-tree.ts';
import { anything } from '../../shared/model/schema.ts';
import { GoJsonError } from '../lib/go-json.ts';
import { readJsonBody } from './json-body.ts';

const Body = anything();

/** @throws ConsulError 400 `Request decoding failed: …` */
export function decodeConfigEntry(body: Uint8Array): ConfigEntryDefinition {
  try {
    return entryOf(readJsonBody(body, Body));
  } catch (error) {
    if (!(error instanceof GoJsonError || error instanceof SchemaError)) throw error;
    throw badRequest(`Request decoding failed: ${error.message}`);
  }
}

/** @throws ShapeError */
function entryOf(given: unknown): ConfigEntryDefinition {
  const kind = isTree(given) ? (given.Kind ?? given.kind) : undefined;
  if (typeof kind !== 'string')
    throw new SchemaError('Payload does not contain a kind/Kind key at the top level');
  if (!isConfigEntryKind(kind)) throw new SchemaError(`invalid config entry kind: ${kind}`);
  const shape = configEntrySchema(kind);
  const { tree, unknownKeys } = readTree(shape, given, { isBody: true });
  // The servers set the indexes.
  const unknown = unknownKeys.filter((key) => !/^(?:create|modify)_?index$/i.test(key));
  const texts = unknown.sort(byDepth).map((key) => `invalid config key ${JSON.stringify(key)}`);
  if (texts.length > 0) throw new SchemaError(listErrors(texts));
  const entry = fromTree(shape, tree) as ConfigEntryDefinition;
  return { ...entry, ...normalizedFields(entry), Name: SINGLETON_NAMES[kind] ?? entry.Name };
}

/** The fixed names of singleton kinds. */
const SINGLETON_NAMES: Partial<Record<ConfigEntryKind, string>> = {
  'proxy-defaults': 'global',
  mesh: 'mesh',
};

const byDepth = (a: string, b: string) => a.split('.').length - b.split('.').length;

/** Lowercases protocols, defaults listeners to TCP and sorts intentions by precedence. */
function normalizedFields({
  Name,
  Protocol,
  Listeners,
  Sources,
}: ConfigEntryDefinition): Record<string, unknown> {
  if (typeof Protocol === 'string') return { Protocol: Protocol.toLowerCase() };
  if (Array.isArray(Sources)) return { Sources: byPrecedence(Name, Sources) };
  if (!Array.isArray(Listeners)) return {};
  return {
    Listeners: Listeners.map((listener: { readonly Protocol: string }) => ({
      ...listener,
      Protocol: listener.Protocol.toLowerCase() || 'tcp',
    })),
  };
}
