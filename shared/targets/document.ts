/** Reads services and keys from a parsed YAML, JSON or HCL document. */

import { badBase64At } from '../base64.ts';
import { messageOf } from '../errors.ts';
import { parseJsonFile, withoutComments } from '../json-file.ts';
import { ServiceDefinition } from '../model/definitions.ts';
import { fromTree, readTree } from '../model/read-tree.ts';
import { isPlainObject } from '../model/schema.ts';
import { parseUint64Json } from '../uint64-json.ts';
import { type Input, invalidInput, MAX_ENTRIES, mergeInputs, NO_INPUT, TOO_MANY } from './input.ts';
import { idPart } from './row.ts';

type Fields = Readonly<Record<string, unknown>>;

/** The Meta key for the URL that a blackbox exporter probes. */
export const PROBE_TARGET_KEY = 'probe_target';

/**
 * Accepts `services`, `service` and `keys` sections, a registration body, or a list of registration bodies,
 * Prometheus `file_sd` groups or `kv export` entries.
 *
 * @param parseVerbatim parses the document with numbers as text, so that a key's `1.0` or `0644` is stored as written
 */
export function readDocument(document: unknown, fileName: string, parseVerbatim?: () => Fields): Input {
  if (document === null || document === undefined) return NO_INPUT;
  if (Array.isArray(document))
    return readEach(document, `${fileName}, entry`, (entry, location) => {
      if ('targets' in entry) return readTargetGroup(entry, location, fileName);
      if (typeof entry.key !== 'string') return readService(entry, location);
      return readKey(entry.key, { base64: entry.value ?? '', flags: entry.flags }, location);
    });
  if (!isPlainObject(document)) return invalidInput(fileName, 'expected an object or a list');
  if (Object.keys(document).some((key) => /^(name|id)$/i.test(key))) return readService(document, fileName);
  return mergeInputs(
    Object.entries(document).map(([section, content]) => {
      const items = [content ?? []].flat();
      if (/^services?$/i.test(section)) return readEach(items, `${fileName}, service`, readService);
      if (/^keys$/i.test(section)) return readKeys(parseVerbatim?.()[section] ?? content ?? {}, fileName);
      return invalidInput(fileName, `unknown section ${JSON.stringify(section)}; expected services or keys`);
    }),
  );
}

/** @throws GoJsonError with the position of a syntax error */
export function readJsonDocument(text: string, fileName: string): Input {
  const json = withoutComments(text);
  if (json.trim() === '') return NO_INPUT;
  const document = parseJsonFile(json, fileName);
  // Key flags can exceed the precision of a double.
  return readDocument(/\d{16}/.test(json) ? parseUint64Json(json) : document, fileName, () =>
    JSON.parse(json, numberAsText),
  );
}

function numberAsText(_key: string, value: unknown, context?: { source?: string }): unknown {
  return typeof value === 'number' ? (context?.source ?? value) : value;
}

function readEach(
  items: readonly unknown[],
  label: string,
  read: (item: Fields, location: string) => Input,
): Input {
  if (items.length > MAX_ENTRIES) return invalidInput(`${label} ${MAX_ENTRIES + 1}`, TOO_MANY);
  return mergeInputs(
    items.map((item, at) =>
      isPlainObject(item)
        ? read(item, `${label} ${at + 1}`)
        : invalidInput(`${label} ${at + 1}`, 'expected an object'),
    ),
  );
}

function readService(given: Fields, location: string): Input {
  try {
    const { tree, unknownKeys } = readTree(ServiceDefinition, withFileCheckIds(given), {
      isHcl: true,
      isBody: true,
    });
    return {
      services: [{ location, definition: fromTree<ServiceDefinition>(ServiceDefinition, tree) }],
      keys: [],
      problems: unknownKeys.map((key) => `${location}: unknown field ${JSON.stringify(key)}`),
    };
  } catch (error) {
    return invalidInput(
      location,
      messageOf(error)
        .replace(/^.*decoding:\s+\* /, '')
        .replaceAll('\n* ', '; '),
    );
  }
}

/** Registration bodies say `CheckID` where configuration files say `id`. */
function withFileCheckIds(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withFileCheckIds);
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      /^check_?id$/i.test(key) ? 'id' : key,
      /^(checks?|connect|sidecar_?service)$/i.test(key) ? withFileCheckIds(inner) : inner,
    ]),
  );
}

/** The service is named after the `job` label, or else after the file. */
function readTargetGroup({ targets, labels, ...rest }: Fields, location: string, fileName: string): Input {
  const [list, meta] = [targets ?? [], labels ?? {}];
  if (!Array.isArray(list) || !isPlainObject(meta) || Object.keys(rest).length > 0)
    return invalidInput(location, 'a target group has only a "targets" list and a "labels" map');
  if (list.length > MAX_ENTRIES) return invalidInput(location, TOO_MANY);
  const name = String(meta.job || idPart(fileName.replace(/^.*[/\\]|\.\w+$/g, '')));
  return mergeInputs(
    list.map((target: unknown, at) => {
      const own = `${location}, target ${at + 1}`;
      const endpoint = typeof target === 'string' ? parseTarget(target) : undefined;
      if (endpoint === undefined)
        return invalidInput(own, `${JSON.stringify(target)} is not a host, host:port or URL`);
      const { isUrl, ...address } = endpoint;
      const id = idPart(`${name}-${target}`);
      return readService(
        { name, id, ...address, meta: isUrl ? { ...meta, [PROBE_TARGET_KEY]: target } : meta },
        own,
      );
    }),
  );
}

function parseTarget(target: string): { address: string; port: number; isUrl: boolean } | undefined {
  const url = /^https?:\/\//i.test(target) && URL.canParse(target) ? new URL(target) : undefined;
  const authority = url ? `${url.hostname}:${url.port || (url.protocol === 'https:' ? 443 : 80)}` : target;
  const [, ipv6, host, port = 0] = /^(?:\[([^\]]+)\]|([^\s:/]+))(?::(\d+))?$/.exec(authority) ?? [];
  const address = ipv6 ?? host;
  return address === undefined ? undefined : { address, port: Number(port), isUrl: url !== undefined };
}

function readKeys(section: unknown, fileName: string): Input {
  // A list is what repeated HCL blocks parse to, or else entries that name their key.
  return readEach([section].flat(), `${fileName}, keys`, (block) => {
    const { key, ...rest } = block;
    const entries =
      Array.isArray(section) && typeof key === 'string' ? [[key, rest] as const] : Object.entries(block);
    return mergeInputs(
      entries.map(([name, value]) => readKey(name, value, `${fileName}, key ${JSON.stringify(name)}`)),
    );
  });
}

function readKey(key: string, given: unknown, location: string): Input {
  const { value, base64, flags = 0, ...rest }: Fields = isPlainObject(given) ? given : { value: given ?? '' };
  if (
    Object.keys(rest).length > 0 ||
    typeof value === 'object' ||
    (value === undefined) === (base64 === undefined)
  )
    return invalidInput(
      location,
      'expected text, or an object with "value" or "base64" and optional "flags"',
    );
  if (typeof value === 'number' && !Number.isSafeInteger(value))
    return invalidInput(location, 'quote the number, so that it is stored as written');
  if (base64 !== undefined && badBase64At(String(base64)) !== undefined)
    return invalidInput(location, 'the value is not valid base64');
  if (!/^\d+$/.test(String(flags)) || BigInt(String(flags)) >= 2n ** 64n)
    return invalidInput(location, 'flags must be an unsigned 64-bit integer');
  const bytes =
    base64 === undefined
      ? new TextEncoder().encode(String(value))
      : Uint8Array.from(atob(String(base64)), (char) => char.charCodeAt(0));
  return { ...NO_INPUT, keys: [{ location, key, value: bytes, flags: BigInt(String(flags)) }] };
}
