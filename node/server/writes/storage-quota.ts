/** Enforces `limits.state_max_bytes` on the leader, before a command is logged. */

import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { heapLimit, memoryLimit } from '../../../shared/node/memory-limit.ts';
import { defineMetric } from '../../lib/metric-definitions.ts';
import type { Metrics } from '../../lib/metrics.ts';
import { runToCompletion } from '../../lib/steps.ts';
import { catalogSize, recordSize } from '../../state/record-size.ts';
import type { FloatingRecord } from '../../state/records.ts';
import { Store } from '../../state/store.ts';
import { snapshotOf, stateBytes, type Tables } from '../../state/tables.ts';
import type { Command } from '../commands/commands.ts';
import { applyCommand } from './fsm.ts';
import { QuotaReserves } from './quota-reserves.ts';

const USED = defineMetric('gauge', 'state.bytes', 'bytes', 'Estimated memory of the replicated state.');
const QUOTA = defineMetric('gauge', 'state.max_bytes', 'bytes', 'Storage quota (`limits.state_max_bytes`).');

const WARNING_SHARE = 0.8;
const WARNING_INTERVAL_MS = 60_000;
/** Output up to this length is a health update, not growth. The default `check_output_max_size` is 4 KiB. */
const FREE_OUTPUT_LENGTH = 64 * 1024;
/** A maintenance check up to this size is a health update too. */
const FREE_MAINTENANCE_BYTES = 8 * 1024;
/** Deletions, whose trial run can take long, and the bootstrap that an operator needs in order to delete. */
const EXEMPT: ReadonlySet<string> = new Set([
  'acl-bootstrap',
  'acl-delete',
  'deregister',
  'floating-deregister',
  'kv-versioning-disable',
  'kv-versions-purge',
  'session-destroy',
]);
/** Above every real index, as the command's own would be. */
const TRIAL_INDEX = 2 ** 51;

export interface StorageQuotaOptions {
  readonly store: Store;
  /** 0 derives the quota from the available memory. */
  readonly maxBytes: number;
  readonly clock: Clock;
  readonly log: Logger;
  readonly metrics: Metrics;
}

/** Commands in flight are not counted, so the state can exceed the quota by one batch of writes. */
export class StorageQuota {
  readonly #options: StorageQuotaOptions;
  #maxBytes = 0;
  #measured = { version: -1, bytes: 0 };
  /** Set while the state is over its quota. */
  #reserves: QuotaReserves | undefined;
  #warnedMs = Number.NEGATIVE_INFINITY;

  constructor(options: StorageQuotaOptions) {
    this.#options = options;
    this.setLimit(options.maxBytes);
    const [used, quota] = [options.metrics.gauge(USED), options.metrics.gauge(QUOTA)];
    options.metrics.onCollect(() => {
      used.set(this.#usedBytes());
      quota.set(this.#maxBytes);
    });
  }

  /** @param maxBytes 0 derives the quota from the available memory */
  setLimit(maxBytes: number): void {
    const bytes = maxBytes || defaultQuota(heapLimit(), memoryLimit());
    if (bytes === this.#maxBytes) return;
    this.#options.log.info('storage quota', { bytes, configured: maxBytes !== 0 });
    this.#maxBytes = bytes;
    this.#reserves = undefined;
  }

  /** @throws ConsulError 507 when the state is over its quota and the command would grow it beyond the reserves */
  admit(command: Command): void {
    const usedBytes = this.#usedBytes();
    if (usedBytes < this.#maxBytes) this.#reserves = undefined;
    if (usedBytes < this.#maxBytes * WARNING_SHARE) return;
    this.#warn(usedBytes);
    if (usedBytes < this.#maxBytes || isExempt(command)) return;
    const [before, after] = [this.#options.store.tables, this.#stateAfter(command)];
    this.#reserves ??= new QuotaReserves(before, this.#maxBytes);
    if (stateBytes(after) <= usedBytes || this.#reserves.take(command, before, after)) return;
    throw new ConsulError(
      'refused',
      507,
      `Storage quota exceeded: the state takes ${usedBytes} bytes and limits.state_max_bytes is ${this.#maxBytes}. Delete data or raise the limit.`,
    );
  }

  #usedBytes(): number {
    const { tables, version } = this.#options.store;
    if (this.#measured.version !== version) this.#measured = { version, bytes: stateBytes(tables) };
    return this.#measured.bytes;
  }

  /** Applies the command to a copy of the state, so that no command needs growth rules of its own. */
  #stateAfter(command: Command): Tables {
    const { clock, store } = this.#options;
    const checks = store.tables.checks.fork((check, key) =>
      isMaintenance(check) ? 0 : catalogSize(withoutStatus(check), key),
    );
    const floating = store.tables.floating.fork((record, key) => recordSize(countedPlacement(record), key));
    // Whether a new check counts as growth is decided by `checks` alone.
    const nodesByCheckId = store.tables.nodesByCheckId.fork(() => 0);
    const trial = new Store({ ...snapshotOf(store.tables), checks, nodesByCheckId, floating });
    // The history appends to arrays that the copy shares with the real state.
    trial.tables.historyLimit.clear();
    runToCompletion(applyCommand(trial, { nowMs: clock.nowMs(), ...command }, TRIAL_INDEX));
    return trial.tables;
  }

  #warn(usedBytes: number): void {
    const nowMs = this.#options.clock.monotonicMs();
    if (nowMs - this.#warnedMs < WARNING_INTERVAL_MS) return;
    this.#warnedMs = nowMs;
    this.#options.log.warn('the state takes more than 80 % of limits.state_max_bytes', {
      bytes: usedBytes,
      limit: this.#maxBytes,
    });
  }
}

/** Deleting a versioned key grows the state, but only within the budget of its prefix. */
function isExempt({ type, verb, ops, write }: Command): boolean {
  if (type === 'virtual-agent')
    return write === undefined || Reflect.get(Object(write), 'kind') === 'deregister';
  if (type === 'txn' && Array.isArray(ops)) return ops.every((op) => /^(?:delete|check-|get)/.test(op.verb));
  return EXEMPT.has(type) || (type === 'kv' && String(verb).startsWith('delete'));
}

/** Matches at most one check per node or instance, which bounds the growth. */
function isMaintenance(check: HealthCheck): boolean {
  const id = check.ServiceID === '' ? '_node_maintenance' : `_service_maintenance:${check.ServiceID}`;
  return check.CheckID === id && recordSize(check, id) <= FREE_MAINTENANCE_BYTES;
}

/**
 * A registration copies the current status and output of its checks into the placement, which is no growth. Nor are the
 * leader's notes of its caller, its gateway and the renewed checks, which are bounded for each service.
 */
function countedPlacement({
  gateway: _,
  origin: __,
  renewals: ___,
  ...record
}: FloatingRecord): FloatingRecord {
  const parts = record.parts.map((part) => ({
    ...part,
    checks: part.checks
      .filter(({ check, definition }) => definition !== null || !isMaintenance(check))
      .map(({ check, definition }) => ({ check: withoutStatus(check), definition })),
  }));
  return { ...record, parts };
}

/** The part of a check that counts toward the quota: neither its status nor the first characters of its output. */
function withoutStatus(check: HealthCheck): HealthCheck {
  return { ...check, Status: '', Output: check.Output.slice(FREE_OUTPUT_LENGTH) };
}

/** Leaves room for the second copy of the state that a restore holds, and for caches and the log. */
export function defaultQuota(heapBytes: number, memoryBytes: number): number {
  return Math.floor(Math.min(heapBytes / 3, memoryBytes / 4));
}
