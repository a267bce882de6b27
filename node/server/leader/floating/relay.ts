/** Passes a request to a floating service's agent for a gateway that may not or cannot reach it. */

import { ConsulError, refused } from '../../../../shared/errors.ts';
import { SECOND_OPINION_MS } from '../../../../shared/floating/floating-timing.ts';
import { clipped, type RelayedHeartbeat, type RelayedRecheck } from '../../../rpc/floating-messages.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import { findCheck, hasTtl } from './check-tasks.ts';
import type { LiveMover } from './live-mover.ts';
import type { FloatingParts } from './parts.ts';
import type { RecentOutputs } from './recent-outputs.ts';

const MAX_ID_LENGTH = 64;

/**
 * @returns false if no floating service has the check
 * @throws ConsulError 503 unless the assigned agent acknowledges the update
 */
export async function relayHeartbeat(
  { context, findings, hosts, mailboxes }: FloatingParts,
  mover: LiveMover,
  outputs: RecentOutputs,
  { check, id, result, source, unreachable }: RelayedHeartbeat,
): Promise<boolean> {
  await mover.handoverOf(findCheck(context.tables(), check)?.record.id ?? '');
  const found = findCheck(context.tables(), check);
  if (found === undefined) return false;
  if (!hasTtl(found.definition))
    throw refused(`CheckID ${JSON.stringify(check)} does not have associated TTL`);
  const { generation, node } = found.record;
  const task = {
    kind: 'heartbeat',
    check: found.check.CheckID,
    result: clipped(result),
    id: id.slice(0, MAX_ID_LENGTH),
    generation,
    ...(source && { source }),
  } as const;
  const applied = hosts.get(node) && (await mailboxes.ask(node, task, SECOND_OPINION_MS));
  if (!applied)
    throw new ConsulError(
      'timeout',
      503,
      `The agent of check ${JSON.stringify(check)} did not acknowledge the update.`,
    );
  // An agent of 0.11.0 does not say what it has stored.
  if (applied.output !== '' || result.output === '') outputs.note(node, task.check, applied.output);
  if (unreachable === node) findings.relayed(node, check, context.env.clock.monotonicMs());
  return true;
}

/**
 * @returns false if there is no such floating service
 * @throws ConsulError 503 unless the assigned agent acknowledges the request
 */
export async function relayRecheck(
  { context, hosts, mailboxes }: FloatingParts,
  recheck: RelayedRecheck,
): Promise<boolean> {
  const node = context.tables().floatingByService.get(nameKey(recheck.service))?.node;
  if (node === undefined) return false;
  const task = { kind: 'recheck', ...recheck } as const;
  if (hosts.get(node) && (await mailboxes.ask(node, task, SECOND_OPINION_MS))) return true;
  const text = `The agent of service ${JSON.stringify(recheck.service)} did not acknowledge the recheck.`;
  throw new ConsulError('timeout', 503, text);
}
