/** The state machine that the replicated log drives: decodes commands, applies them to the store, snapshots it. */

import type { Clock } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { timePromise } from '../../lib/metric-definitions.ts';
import { inSteps, type Steps } from '../../lib/steps.ts';
import type { StateMachine } from '../../raft/types.ts';
import { Refusal, RolledBack } from '../../state/change.ts';
import { clusterLevel, UnsupportedLevel } from '../../state/cluster-level.ts';
import type { Store } from '../../state/store.ts';
import { tokensRedated } from '../commands/acl-commands.ts';
import { type AnyLogCommand, type Command, decodeCommand, type Refused } from '../commands/commands.ts';
import { RESTORE_COMMANDS } from '../commands/restore-commands.ts';
import { WRITE_HANDLERS } from '../endpoints/all.ts';
import { replicaDeleted, replicaSet } from '../endpoints/config-entry.ts';
import { CA_COMMANDS } from '../endpoints/connect.ts';
import { leaderRecorded, nodeNoted } from '../endpoints/history.ts';
import { undoConfigured, undoDropped } from '../endpoints/undo.ts';
import { indexesRaised } from '../leader/first-index.ts';
import { absenceEnded } from '../leader/floating/returning-agents.ts';
import { identified } from '../leader/identity.ts';
import { rosterChanged } from '../leader/members/gateway-roster.ts';
import { tombstonesReaped } from '../leader/tombstone-reaper.ts';
import { levelRaised } from '../level-gate.ts';
import { type Checkpoints, checkpointCompared, checkpointTaken } from '../replicas/checkpoints.ts';
import type { ServerMetrics } from '../server-metrics.ts';
import { decided } from '../virtual-agent/command.ts';
import { applyOnce } from './idempotency.ts';

export const COMMANDS: ReadonlyMap<string, AnyLogCommand> = new Map<string, AnyLogCommand>(
  [
    ...WRITE_HANDLERS.flatMap(({ logs }) => logs),
    ...RESTORE_COMMANDS,
    decided,
    absenceEnded,
    identified,
    indexesRaised,
    rosterChanged,
    leaderRecorded,
    nodeNoted,
    replicaSet,
    replicaDeleted,
    ...CA_COMMANDS,
    levelRaised,
    checkpointTaken,
    checkpointCompared,
    tokensRedated,
    tombstonesReaped,
    undoConfigured,
    undoDropped,
  ].map((each) => [each.type, each]),
);

/**
 * A failing command is rolled back identically on every server, and its caller gets an error. It must not
 * stop the servers, since it stays in the log permanently.
 *
 * @returns the command's result, or `Refused`
 * @throws Error for an unknown command type: a newer server wrote it, and skipping it would corrupt the state
 */
export function applyCommand(
  store: Store,
  command: Command,
  index: number,
  observer?: FailureObserver,
): Steps<unknown> {
  const apply = () => runCommand(store, command, index, observer);
  return command.once === undefined ? apply() : applyOnce(store, command, index, apply);
}

/** Not a closure: V8 creates a prototype and a hidden class for each new generator function. */
function* runCommand(
  store: Store,
  command: Command,
  index: number,
  observer?: FailureObserver,
): Steps<unknown> {
  const known = knownCommand(command, index);
  try {
    return yield* inSteps(known.run(store, command as never, index));
  } catch (thrown) {
    if (thrown instanceof UnsupportedLevel) throw thrown;
    if (thrown instanceof RolledBack) return thrown.result;
    if (thrown instanceof Refusal) return { refused: thrown.message } satisfies Refused;
    const error = thrown instanceof Error ? thrown.message : String(thrown);
    observer?.checkpoints?.commandFailed();
    observer?.log.error('a log command failed and was rolled back', { type: command.type, index, error });
    return { refused: `internal error: ${error}` } satisfies Refused;
  }
}

/** @throws Error if this release cannot apply the command */
export function knownCommand({ type }: Command, index: number): AnyLogCommand {
  const known = COMMANDS.get(type);
  if (known === undefined)
    throw new Error(
      `log command of unknown type "${type}" at index ${index}: this server needs a newer release`,
    );
  return known;
}

type FailureObserver = Pick<StateMachineMeasure, 'checkpoints' | 'log'>;

export interface StateMachineMeasure {
  readonly checkpoints?: Pick<Checkpoints, 'applied' | 'commandFailed' | 'forget'>;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Pick<ServerMetrics, 'command' | 'fsmApply' | 'fsmSnapshot' | 'restored'>;
}

/** The state machine over a store. Make one per store; nothing else changes the store. */
export function createStateMachine(store: Store, measure?: StateMachineMeasure): StateMachine {
  const apply = (data: Uint8Array, index: number) =>
    applyCommand(store, decodeCommand(data, clusterLevel(store.tables)), index);
  const steps = measure === undefined ? apply : measured(store, measure);
  return {
    apply: (data, index) => runFirstStep(steps(data, index)),
    snapshot() {
      const startMs = measure?.clock.monotonicMs() ?? 0;
      const view = store.snapshot();
      measure?.metrics.fsmSnapshot.add(measure.clock.monotonicMs() - startMs);
      return view;
    },
    restore(chunks) {
      const startMs = measure?.clock.monotonicMs() ?? 0;
      measure?.checkpoints?.forget();
      const restoring = store.restore(chunks);
      if (measure !== undefined)
        timePromise({ add: measure.metrics.restored }, measure.clock, startMs, restoring);
      return restoring;
    },
  };
}

/** Runs the first step. Returns the result if that was the last, and otherwise the remaining steps. */
function runFirstStep(steps: Steps<unknown>): unknown {
  const first = steps.next();
  return first.done === true ? first.value : steps;
}

function measured(
  store: Store,
  measure: StateMachineMeasure,
): (data: Uint8Array, index: number) => Steps<unknown> {
  const { checkpoints, clock, metrics } = measure;
  return function* (data, index) {
    const startMs = clock.monotonicMs();
    const command = decodeCommand(data, clusterLevel(store.tables));
    const result = yield* applyCommand(store, command, index, measure);
    checkpoints?.applied(command, index);
    const tookMs = clock.monotonicMs() - startMs;
    metrics.fsmApply.add(tookMs);
    metrics.command(command)?.add(tookMs);
    return result;
  };
}
