/** The finding about log lines that could not be written. */

import { printable } from '../../table.ts';
import { gatewaysWith } from './client-faults.ts';
import type { ClusterFacts } from './facts.ts';

export const LOG_LINES_LOST = {
  name: 'log-lines-lost',
  when: 'An agent or gateway has lost log lines in the last five minutes.',
  remedy:
    "Free space on the log's disk, or fix the program that reads its output. Logging resumes by itself.",
  find: (facts: ClusterFacts): string[] => [
    ...(facts.losingLogLines ?? []).map((node) => printable(`${node}: log lines were lost`)),
    ...gatewaysWith(facts, 'log-lines-lost', 'log lines were lost'),
  ],
};
