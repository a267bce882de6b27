/** Bugs that the comparison of timers must find. */

import type { Edit } from '../bugs.ts';

interface TimerBug {
  readonly name: string;
  readonly caughtBy: RegExp;
  readonly edits: readonly Edit[];
}

function bug(name: string, caughtBy: RegExp, file: string, find: string, replace: string): TimerBug {
  return { name, caughtBy, edits: [{ file: `node/${file}`, find, replace }] };
}

const REGISTRY = 'agent/local/registry.ts';

export const BUGS: readonly TimerBug[] = [
  bug(
    'ttl-not-renewed',
    /critical instead of passing/,
    REGISTRY,
    'this.runner.renew(checkId, definition);',
    '',
  ),
  bug('delay-not-renewed', /too early/, REGISTRY, 'this.state.setCriticalSince(checkId, undefined);', ''),
  bug(
    'probe-cancelled',
    /critical instead of passing/,
    'agent/checks/monitor.ts',
    'isSameSchedule(check.definition, definition)',
    'false',
  ),
  bug(
    'removal-request-replaced',
    /never removed/,
    'agent/floating/opinion-requests.ts',
    'nowMs + failure.confirmationMs + VERDICT_MS',
    '0',
  ),
  bug(
    'witness-not-awaited',
    /never removed/,
    'server/leader/floating/opinions.ts',
    'confirmationLimitMs(definition)',
    'probeLimitMs(definition)',
  ),
  bug(
    'any-write-renews',
    /passing instead of critical|too late/,
    'agent/floating/apply-placement.ts',
    '!isDeepStrictEqual(probeOf(before.definition), probeOf(runs))',
    'true',
  ),
];
