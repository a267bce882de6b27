/** Bugs that the reachability oracle must find. Each breaks one rule while the source is loaded. */

import type { Edit } from '../bugs.ts';

export interface ReachabilityBug {
  readonly name: string;
  readonly caughtBy: RegExp;
  /** A seed of the theme that exposes it. Later seeds of that theme are tried too. */
  readonly seed: number;
  readonly edits: readonly Edit[];
}

const DOUBTS = 'node/agent/floating/doubts.ts';
const HEALTH = 'node/agent/floating/floating-health.ts';
const LEADER = 'node/server/leader/floating';
const RELAY = 'gateway/routes/virtual-agent/relay.ts';
const GATEWAY = 'gateway/routes/virtual-agent/virtual-agent.ts';

function bug(
  name: string,
  seed: number,
  caughtBy: RegExp,
  file: string,
  find: string,
  replace: string,
): ReachabilityBug {
  return { name, seed, caughtBy, edits: [{ file, find, replace }] };
}

export const BUGS: readonly ReachabilityBug[] = [
  bug(
    'no-second-opinion',
    0,
    /healthy \S+tcp\d is failing/,
    DOUBTS,
    'changesStatus || failure.isOverruled',
    'false',
  ),
  bug(
    'no-deadline',
    8,
    /still in discovery/,
    'node/rpc/floating-messages.ts',
    'SECOND_OPINION_MS = 2000',
    'SECOND_OPINION_MS = 7000',
  ),
  bug(
    'overruled-service-stays',
    0,
    /no service left/,
    `${LEADER}/coordinator.ts`,
    'void this.#moveToWitness(record, verdict);',
    '',
  ),
  bug(
    'silent-witness-not-replaced',
    67,
    /healthy \S+tcp\d is failing/,
    `${LEADER}/second-opinion.ts`,
    'MAX_WITNESSES = 3',
    'MAX_WITNESSES = 1',
  ),
  bug('same-witness', 5, /has not settled/, DOUBTS, 'attempt: failure.attempts++', 'attempt: 0'),
  bug(
    'no-move-backoff',
    5,
    /flapping \S+ moved/,
    `${LEADER}/move-backoff.ts`,
    'untilMs: nowMs + backoffMs(BACKOFF, repeats)',
    'untilMs: nowMs',
  ),
  bug(
    'no-relay',
    1,
    /healthy \S+ttl\d is failing/,
    RELAY,
    '(await relay(options, owner, relayed(request, owner))) ?? direct',
    'direct',
  ),
  bug(
    'registration-moves',
    1,
    /moved without a reason/,
    GATEWAY,
    'isRelayed ? relayed(request, found.assigned) : request',
    'request',
  ),
  bug(
    'expiry-without-grace',
    4,
    /healthy \S+ttl\d is failing|session was lost/,
    DOUBTS,
    'Math.min(ttlMs, MAX_HEARTBEAT_GRACE_MS)',
    '0',
  ),
  bug(
    'removal-without-confirmation',
    56,
    /healthy \S+ was removed/,
    DOUBTS,
    "if (this.#contact === 'unsupported') return [{ kind: 'remove'",
    "if (true) return [{ kind: 'remove'",
  ),
  bug(
    'removal-after-outage',
    36,
    /removed right after an outage/,
    DOUBTS,
    'nowMs - this.#contactSinceMs < periodMs',
    'false',
  ),
  bug(
    'no-balance',
    2,
    /did not get \S+ back/,
    `${LEADER}/hosts.ts`,
    'order.slice(0, order.indexOf(current))',
    '[]',
  ),
  bug(
    'move-without-trial',
    13,
    /keeps moving|has not settled/,
    `${LEADER}/relocator.ts`,
    'if (!(await this.#passesOn(node, record, passedCheck))) continue;',
    '',
  ),
  bug(
    'move-without-release',
    2,
    /acknowledged update \S+ \S+ was lost/,
    HEALTH,
    'else this.#released.set(task.check, this.#nowMs() + RELEASE_MS);',
    '',
  ),
  bug(
    'no-failover-grace',
    17,
    /moved without a reason/,
    'node/server/leader/floating-mover.ts',
    'since + floatingMoveAfterMs - nowMs',
    '0',
  ),
  bug(
    'opt-out-ignored',
    2,
    /was drained and still has|healthy \S+ is failing/,
    `${LEADER}/hosts.ts`,
    '!isDraining && isHealthy',
    'isHealthy',
  ),
  bug(
    'maintenance-before-drain',
    18,
    /healthy \S+ is failing/,
    'node/agent/local/maintenance-mode.ts',
    'await drain();',
    ';',
  ),
  bug(
    'disagreement-unreported',
    0,
    /no finding names/,
    `${LEADER}/link-findings.ts`,
    'DISAGREEMENT_MS).isConclusive = true',
    'DISAGREEMENT_MS)',
  ),
  bug(
    'relay-unreported',
    1,
    /no finding names/,
    `${LEADER}/coordinator.ts`,
    'if (unreachable === node)',
    'if (false)',
  ),
  bug('isolated-agent-keeps-services', 6, /still in discovery/, `${LEADER}/hosts.ts`, ' && !isIsolated', ''),
  bug(
    'isolated-agent-swallows-heartbeats',
    6,
    /healthy \S+ttl\d is failing/,
    RELAY,
    'isConclusive || !poller',
    'direct || !poller',
  ),
];
