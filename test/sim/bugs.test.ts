/** The simulators that plant these bugs run only in the acceptance suite, which would report an outdated edit late. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { BUGS } from './bugs.ts';
import { BUGS as IDENTITY_BUGS } from './identity/bugs.ts';
import { BUGS as REACHABILITY_BUGS } from './reachability/bugs.ts';
import { BUGS as READ_BUGS } from './read-consistency/bugs.ts';
import { BUGS as REPLICA_BUGS } from './replicas/bugs.ts';
import { REVERTS } from './secured/reverts.ts';
import { BUGS as TIMER_BUGS } from './timers/bugs.ts';

test.each([
  ...BUGS,
  ...IDENTITY_BUGS,
  ...REACHABILITY_BUGS,
  ...READ_BUGS,
  ...REPLICA_BUGS,
  ...REVERTS,
  ...TIMER_BUGS,
])('the edits of $name match the source', ({ edits }) => {
  for (const { file, find } of edits) {
    const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
    expect(source.split(find).length - 1, `occurrences in ${file} of ${find}`).toBe(1);
  }
});
