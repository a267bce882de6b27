/** The JSON that `kv export` and the web UI write. */

import type { KvEntry } from '../model/kv.ts';
import { renderJson } from './json.ts';

export function renderKvExport(entries: readonly Pick<KvEntry, 'Flags' | 'Key' | 'Value'>[]): string {
  const items = entries.map(({ Flags, Key, Value }) => ({ key: Key, flags: Flags, value: Value ?? '' }));
  return renderJson(items, true).replace(/^ +/gm, (indent) => '\t'.repeat(indent.length / 4));
}
