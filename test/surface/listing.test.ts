import { expect, test } from 'vitest';
import { formatListing, missingEntries, parseListing } from './listing.ts';

const released = parseListing('command kv put: -cas -flags\nsetting bind_addr\n');
const current = parseListing('command kv put: -cas -session\nmetric raft.apply\n');

test('reports removed subjects and members, and ignores additions', () => {
  expect(formatListing(missingEntries(released, current))).toBe(
    'command kv put: -flags\nsetting bind_addr\n',
  );
});

test('merging keeps entries that the code no longer has', () => {
  expect(formatListing([...released, ...current])).toBe(
    'command kv put: -cas -flags -session\nmetric raft.apply\nsetting bind_addr\n',
  );
});
