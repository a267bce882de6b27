/**
 * The messages that the leader and the agents exchange about floating checks. Client agents have no RPC listener,
 * so the leader's messages travel in the response to a long poll.
 */

import { PORT_TIMEOUT_MS, SECOND_OPINION_MS } from '../../shared/floating/floating-timing.ts';
import { NS_PER_MS } from '../../shared/formats/durations.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { CheckStatus } from '../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../shared/model/definitions.ts';
import { FloatingCheck } from '../../shared/model/floating.ts';
import {
  bool,
  choice,
  int,
  listOf,
  optional,
  orNull,
  type Static,
  struct,
  text,
  unionOf,
} from '../../shared/model/schema.ts';

/** Bounds each list of an exchange. */
export const MAX_BATCH = 256;
/** In UTF-16 code units. The default limit of a check's output fits. */
const MAX_OUTPUT_LENGTH = 4608;

export const MAX_GATEWAY_NAME_LENGTH = 1024;

const status = choice<CheckStatus>('', 'passing', 'warning', 'critical');

export const Observation = struct("One agent's result of a check.", { status, output: text() });
export type Observation = Static<typeof Observation>;

export const TaskResult = struct("An agent's result of a task.", {
  ...Observation.fields,
  isRefused: optional(bool('The target of a TCP probe refused the connection.')),
  gateway: optional(text("For `release`: the gateway of the check's heartbeats, or empty.")),
});
export type TaskResult = Static<typeof TaskResult>;

export const HeartbeatSource = struct('Where a TTL update came from.', {
  gateway: text('The gateway that delivered it, or empty.'),
  address: text("The sender's address."),
  watchesPort: bool("The sender allows connections to the instance's port, whatever its own address is."),
});
export type HeartbeatSource = Static<typeof HeartbeatSource>;

export const HeartbeatPath = struct('The route of the heartbeats of an expired TTL check.', {
  gateway: text('The gateway that delivered the last one. Empty if none has arrived at this agent.'),
  ttlMs: int('', { min: 0 }),
  wasDisconnected: optional(bool('Ignored. Agents of 0.11.0 send it.')),
});
export type HeartbeatPath = Static<typeof HeartbeatPath>;

export const GatewayReport = struct('What a gateway says about itself when it lists the pool.', {
  name: text(),
  upMs: int('How long it has run and reached the agents without interruption.', { min: 0 }),
  holdingMs: optional(int('Ignored. Agents of 0.11.0 send it.', { min: 0 })),
});
export type GatewayReport = Static<typeof GatewayReport>;

/** The event of a held request that caused a recheck. */
export const HoldEvent = choice('', 'opened', 'closed');
export type HoldEvent = Static<typeof HoldEvent>;

export const OpinionRequest = struct("The assigned agent's request for a second opinion on a failure.", {
  serial: int('Identifies the request in its verdicts.'),
  check: text('Check ID.'),
  status,
  attempt: int('The number of earlier requests about this failure, which selects the witness.', { min: 0 }),
  isUrgent: bool('The failure is not published yet.'),
  isPortClosed: optional(
    bool("The port of the check's service refuses connections. Witnesses probe that instead."),
  ),
  path: optional(HeartbeatPath),
});
export type OpinionRequest = Static<typeof OpinionRequest>;

export const Verdict = struct(
  'The outcome of a request. `overruled` or `confirmed` may follow an earlier verdict.',
  {
    serial: int(),
    check: text(),
    kind: choice(
      '`alone` means that no other agent can run the check, `unconfirmed` that none had a result in time, and `no-path` that heartbeats may have been lost.',
      'overruled',
      'confirmed',
      'unconfirmed',
      'alone',
      'no-path',
    ),
    witnesses: listOf(text(), 'The agents behind the verdict.'),
    result: orNull({ ...Observation, doc: 'The better result that overrules the failure.' }),
    retryMs: optional(int('For `no-path`: when to ask again.')),
    gateway: optional(text('For `no-path`: the gateway that is awaited, or empty if it is unknown.')),
  },
);
export type Verdict = Static<typeof Verdict>;

export const Task = unionOf(
  'Work for one agent.',
  struct('Run a check once.', {
    kind: choice('', 'probe'),
    definition: FloatingCheck.fields.definition,
    isUrgent: bool(),
  }),
  struct('Apply a TTL update that reached another agent.', {
    kind: choice('', 'heartbeat'),
    check: text(),
    result: Observation,
    id: text(),
    source: optional(HeartbeatSource),
    generation: optional(int('That of the placement, which the agent applies first.')),
  }),
  struct('Apply a recheck that reached another agent.', {
    kind: choice('', 'recheck'),
    service: text(),
    hold: optional(HoldEvent),
  }),
  struct('Report the status and gateway of a TTL check that is about to move. Relay its further updates.', {
    kind: choice('', 'release'),
    check: text(),
  }),
  struct('Sync the deferred check outputs of a service that is about to move.', {
    kind: choice('', 'sync'),
    service: text(),
  }),
  struct('Sync, and confirm that the removed services and checks are gone.', {
    kind: choice('', 'account'),
    nodeId: text('The agent for which the removals are recorded.'),
    removed: listOf(text(), 'See `itemDigest`.'),
  }),
  struct('Reply with a passing result.', { kind: choice('', 'ping') }),
);
export type Task = Static<typeof Task>;

export const ExchangeRequest = struct("An agent's messages. Ends the agent's previous exchange.", {
  node: text(),
  epoch: text('From the previous response. If it is outdated, the messages are ignored.'),
  doubts: listOf(OpinionRequest, 'Requests for a second opinion.'),
  started: listOf(int(), 'The tasks that the agent has received and not finished.'),
  finished: listOf(
    struct('', { id: int(), result: orNull({ ...TaskResult, doc: 'Null if it could not be run.' }) }),
  ),
});
export type ExchangeRequest = Static<typeof ExchangeRequest>;

export const ExchangeResponse = struct("The leader's messages, sent as soon as there are any.", {
  epoch: text('Changes with the leader, and when the agent has missed a heartbeat.'),
  tasks: listOf(struct('', { id: int(), task: Task })),
  verdicts: listOf(Verdict),
});
export type ExchangeResponse = Static<typeof ExchangeResponse>;

export const RelayedHeartbeat = struct('A TTL update for a floating check that runs on another agent.', {
  check: text(),
  result: Observation,
  id: text('Chosen by a gateway, and the same in all its attempts. May be empty.'),
  unreachable: text('The agent that a gateway could not reach, if any.'),
  source: optional(HeartbeatSource),
});
export type RelayedHeartbeat = Static<typeof RelayedHeartbeat>;

export const RelayedRecheck = struct('A recheck of a floating service that runs on another agent.', {
  service: text(),
  hold: optional(HoldEvent),
});
export type RelayedRecheck = Static<typeof RelayedRecheck>;

/** A TCP check of an instance's port. */
export function portCheck(address: string, port: number): CheckDefinition {
  const limit = PORT_TIMEOUT_MS * NS_PER_MS;
  return { TCP: joinHostPort(address, port), Interval: limit, Timeout: limit };
}

/** The longest default timeout of a check. */
const DEFAULT_PROBE_MS = 30_000;

/** How long the leader waits for a witness of a published failure. A silent host takes the check's whole timeout. */
export function confirmationLimitMs(definition: CheckDefinition | null): number {
  return (Math.max(0, definition?.Timeout ?? 0) / NS_PER_MS || DEFAULT_PROBE_MS) + SECOND_OPINION_MS;
}

/** Keeps a full batch below the RPC size limit, whatever `check_output_max_size` allows. */
export function clipped({ output, status }: Observation): Observation {
  return { status, output: output.slice(0, MAX_OUTPUT_LENGTH).toWellFormed() };
}

const SEVERITY: readonly string[] = ['passing', 'warning'];

/** Any status other than `passing` and `warning` counts as critical. */
export function isWorse(status: string, than: string): boolean {
  const rank = (each: string) => (SEVERITY.includes(each) ? SEVERITY.indexOf(each) : SEVERITY.length);
  return rank(status) > rank(than);
}
