/** Tells a new reason for a failure from output that merely varies. */

import { failureReason } from './output-summary.ts';

/**
 * Whether two outputs differ in more than numbers, addresses and IDs. An HTTP status counts, and empty output has no reason.
 *
 * Servers call this while they apply the log, so a change of its results needs a new protocol level.
 */
export function isNewReason(before: string, after: string): boolean {
  return before !== after && before !== '' && after !== '' && reasonKey(before) !== reasonKey(after);
}

function reasonKey(output: string): string {
  const [, status = '', rest = ''] = /^(\d{3}\b)?(.*)/s.exec(failureReason(output)) ?? [];
  const words = rest
    .replace(/\w+:\/\/\S+|\[[\da-f:]+\]|(?:id|trace|token)"?\s*[=:]\s*\S+/gi, ' ')
    .split(/[^\p{L}\p{N}_-]+/u)
    .filter((word) => !/\d|^(?:[a-f]{8,}|-*)$/i.test(word));
  // A longer number shifts the point at which a long reason is cut.
  return [output.includes(`: ${status} `) ? status : '', ...words.slice(0, MAX_WORDS)].join(' ');
}

const MAX_WORDS = 12;
