/** Verifies the consistency of a recorded run, as a pure function of its history. */

import { type KvModelOptions, kvModel } from '../checkers/kv-model.ts';
import { checkLinearizable } from '../checkers/linearizable.ts';
import { checkLocks } from '../checkers/locks.ts';
import { checkReadOrder } from '../checkers/read-order.ts';
import { checkWatch } from '../checkers/watch.ts';
import type { ChaosOperation, RunHistory } from './run-history.ts';
import { hasAllowedState } from './service-clients.ts';

export interface CheckResult {
  readonly name: string;
  readonly passed: boolean;
  /** A summary of the check, or its violations. */
  readonly text: string;
}

/** Violations beyond this number are counted but not shown. */
const SHOWN = 5;

export function verifyHistory(history: RunHistory): CheckResult[] {
  const { operations } = history;
  const strict = operations.filter(({ input }) => input.kind !== 'get' || input.isConsistent === true);
  const isLock = ({ key }: ChaosOperation) => key.startsWith('lock/');
  const isService = ({ key }: ChaosOperation) => key.startsWith('service/');
  const isKey = (op: ChaosOperation) => !isLock(op) && !isService(op);
  return [
    verifyLinearizable('keys: writes and consistent reads', strict.filter(isKey)),
    verifyLinearizable('keys: default reads too', operations.filter(isKey)),
    verifyLinearizable('catalog: writes and consistent reads', strict.filter(isService)),
    verifyLinearizable('catalog: default reads too', operations.filter(isService)),
    verifyLinearizable('locks: acquire, release, consistent reads', strict.filter(isLock), {
      hasLockDelays: true,
    }),
    verifyLockHolds(history),
    verifyReadOrder(history),
    verifyDenials(history),
    ...history.watches.map(verifyWatch),
    verifyAgentServices(history),
  ];
}

function verifyLinearizable(
  name: string,
  operations: readonly ChaosOperation[],
  options?: KvModelOptions,
): CheckResult {
  const result = checkLinearizable(kvModel(options), operations);
  const keys = new Set(operations.map(({ key }) => key)).size;
  switch (result.verdict) {
    case 'linearizable':
      return { name, passed: true, text: `linearizable (${operations.length} operations on ${keys})` };
    case 'undecided':
      // An undecided check counts as a failure.
      return { name, passed: false, text: `undecided for ${result.key}: too many open outcomes` };
    case 'violation':
      return { name, passed: false, text: result.text };
    default:
      throw new Error(`no such verdict: ${result satisfies never}`);
  }
}

function verifyLockHolds({ holds }: RunHistory): CheckResult {
  const violations = checkLocks(holds);
  const time = holds.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0);
  return {
    name: 'locks: one holder at a time',
    passed: violations.length === 0,
    text:
      violations.length === 0
        ? `${holds.length} holds, ${Math.round(time / 1000)} s held for certain`
        : shown(violations.map(({ text }) => text)),
  };
}

function verifyReadOrder({ reads = [] }: RunHistory): CheckResult {
  const violations = checkReadOrder(reads);
  const passed = violations.length === 0;
  const text = passed ? `${reads.length} reads, none older than an earlier one` : shown(violations);
  return { name: 'reads across servers and modes', passed, text };
}

function verifyDenials({ denials = [] }: RunHistory): CheckResult {
  const wrong = denials.filter(({ wasApplied }) => wasApplied).map(({ text }) => `${text}, but was applied`);
  const passed = wrong.length === 0;
  return { name: 'denied writes', passed, text: passed ? `${denials.length}, none applied` : shown(wrong) };
}

function verifyWatch({ target, watchers, final }: RunHistory['watches'][number]): CheckResult {
  const violations = checkWatch(watchers, final);
  const events = Object.values(watchers).reduce((sum, each) => sum + each.length, 0);
  return {
    name: `watch ${target}`,
    passed: violations.length === 0,
    text:
      violations.length === 0
        ? `${events} events to ${Object.keys(watchers).length} watchers, none lost, twice or backward`
        : shown(violations.map(({ kind, watcher, text }) => `${watcher}: ${kind}: ${text}`)),
  };
}

function verifyAgentServices({ agentServices }: RunHistory): CheckResult {
  const wrong = agentServices.filter((service) => !hasAllowedState(service));
  return {
    name: 'services of agents',
    passed: wrong.length === 0,
    text:
      wrong.length === 0
        ? `${agentServices.length} in the expected state`
        : shown(
            wrong.map(
              ({ id, allowed, found }) =>
                `${id}: the catalog has ports [${found.join()}], expected ${allowed.map((port) => port ?? 'removed').join(' or ')}`,
            ),
          ),
  };
}

function shown(lines: readonly string[]): string {
  const more = lines.length - SHOWN;
  return [...lines.slice(0, SHOWN), ...(more > 0 ? [`… and ${more} more`] : [])].join('\n');
}
