/** Finds a floating check, and turns its definition into a task for an agent. Pure. */

import { SECOND_OPINION_MS } from '../../../../shared/floating/floating-timing.ts';
import { NS_PER_MS } from '../../../../shared/formats/durations.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';
import type { FloatingCheck } from '../../../../shared/model/floating.ts';
import { confirmationLimitMs, portCheck, type Task } from '../../../rpc/floating-messages.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import type { Tables } from '../../../state/tables.ts';

const DEFAULT_TIMEOUT_MS = 10_000;
/** The longest that a move or an unpublished failure waits for a probe. */
const MAX_PROBE_MS = 120_000;

export interface PlacedCheck extends FloatingCheck {
  readonly record: FloatingRecord;
}

export function findCheck(tables: Tables, checkId: string): PlacedCheck | undefined {
  const key = nameKey(checkId);
  const record = tables.floatingByCheck.get(key);
  if (record === undefined) return undefined;
  for (const { checks } of record.parts)
    for (const { check, definition } of checks)
      if (nameKey(check.CheckID) === key) return { check, definition, record };
  return undefined;
}

/** A check of the port of the check's service. Null without an address, which would be its agent's. */
export function portCheckOf({ check, record }: PlacedCheck): CheckDefinition | null {
  const service = record.parts.find(({ checks }) => checks.some((each) => each.check === check))?.service;
  return service?.Address && service.Port ? portCheck(service.Address, service.Port) : null;
}

export function isProbed(definition: CheckDefinition | null): boolean {
  return (definition?.Interval ?? 0) > 0;
}

export function hasTtl(definition: CheckDefinition | null): boolean {
  return (definition?.TTL ?? 0) > 0;
}

/** Omits the check's ACL token, which a probe does not need. */
export function probeTask(definition: CheckDefinition | null, isUrgent: boolean): Task {
  const { Token: _token, ...probe } = definition ?? {};
  return { kind: 'probe', definition: probe, isUrgent };
}

/** The check's timeout, or the shortest default. */
export function timeoutMsOf({ Timeout = 0 }: CheckDefinition): number {
  return Timeout / NS_PER_MS || DEFAULT_TIMEOUT_MS;
}

export function probeLimitMs(definition: CheckDefinition | null): number {
  return Math.min(MAX_PROBE_MS + SECOND_OPINION_MS, confirmationLimitMs(definition));
}
