/** The JSON that `kv export` and the web UI write. */

import { renderJson } from '../formats/json.ts';
import type { KvEntry } from './kv.ts';

export function renderKvExport(entries: readonly Pick<KvEntry, 'Flags' | 'Key' | 'Value'>[]): string {
  const items = entries.map(({ Flags, Key, Value }) => ({ key: Key, flags: Flags, value: Value ?? '' }));
  return renderJson(items, '\t');
}
