/** `npm run surface`: fails when a listed public name is gone. `--update` adds new names and never removes one. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import pinnedIds from '../../shared/model/api/operation-ids.json' with { type: 'json' };
import { currentEntries, type Entry } from './entries.ts';
import { formatListing, missingEntries, parseListing } from './listing.ts';

const LISTING = join(import.meta.dirname, 'surface.txt');
const OPERATION_IDS = join(import.meta.dirname, '../../shared/model/api/operation-ids.json');

const { update } = parseArgs({ options: { update: { type: 'boolean' } } }).values;
const listed = parseListing(readFileSync(LISTING, 'utf8'));
const current = await currentEntries();
const removed = missingEntries(listed, current);
const added = missingEntries(current, listed);

if (removed.length > 0) {
  process.stderr.write(
    `These public names are gone. Restore them or add aliases:\n${formatListing(removed)}`,
  );
  process.exitCode = 1;
} else if (update) {
  writeFileSync(LISTING, formatListing([...listed, ...added]));
  pinOperationIds(current);
  process.stdout.write(`added or extended ${added.length} entries\n`);
} else {
  const hint = added.length > 0 ? `; record ${added.length} new ones with npm run surface -- --update` : '';
  process.stdout.write(`all ${listed.length} listed entries exist${hint}\n`);
}

function pinOperationIds(entries: readonly Entry[]): void {
  const operations = entries
    .filter(([subject]) => subject.startsWith('operation '))
    .map(([subject, ids]) => [subject.slice('operation '.length), ids?.[0]]);
  const ids: Record<string, string> = { ...Object.fromEntries(operations), ...pinnedIds };
  writeFileSync(OPERATION_IDS, `${JSON.stringify(ids, Object.keys(ids).sort(), 2)}\n`);
}
