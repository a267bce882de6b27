/** Renders the YAML or JSON of `export` in pieces, because the whole may not fit in a string. */

import { isUtf8 } from 'node:buffer';
import { dump } from 'js-yaml';
import { fileForm } from '../../../../shared/instances/canonical-definition.ts';
import type { ServiceDefinition } from '../../../../shared/model/definitions.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';

/** The delimiters of the keys, which are a document's last section. */
const JSON_SYNTAX = { start: '{\n  "keys": {\n', end: '\n  }\n}\n', separator: ',\n' };
/** The end marker follows only a block scalar that keeps its trailing line breaks. */
const YAML_SYNTAX = { start: 'keys:\n', end: '\n...\n', separator: '\n' };

export function* documentPieces(
  format: string,
  services: readonly ServiceDefinition[],
  batches: Iterable<readonly KvEntry[]>,
): Generator<string> {
  const { start, end, separator } = format === 'json' ? JSON_SYNTAX : YAML_SYNTAX;
  const head = { services: services.map(fileForm) };
  let last: string | undefined;
  for (const batch of batches) {
    if (batch.length === 0) continue;
    const keys = Object.fromEntries(batch.map((entry) => [entry.Key, keyForm(entry)]));
    if (last !== undefined) yield last.endsWith(end) ? last.slice(0, -end.length) + separator : last;
    last =
      last === undefined ? render(format, { ...head, keys }) : render(format, { keys }).slice(start.length);
  }
  yield last ?? render(format, { ...head, keys: {} });
}

function render(format: string, document: object): string {
  if (format === 'json') return `${JSON.stringify(document, undefined, 2)}\n`;
  return dump(document, { lineWidth: -1, noRefs: true, quoteStyle: 'double' });
}

function keyForm({ Value, Flags }: KvEntry): string | object {
  const bytes = Buffer.from(Value ?? '', 'base64');
  const content = isUtf8(bytes) ? { value: bytes.toString() } : { base64: Value };
  if (Flags === 0) return content.value ?? content;
  return { ...content, flags: typeof Flags === 'bigint' ? String(Flags) : Flags };
}
