/** Has each agent that polls account for what was recorded in its absence, and then ends those records. */

import { logRetried } from '../../../../shared/failure-log.ts';
import { VIRTUAL_AGENT_LEVEL } from '../../../../shared/http/virtual-agent.ts';
import type { GossipMember } from '../../../gossip/types.ts';
import { memberLevel } from '../../../rpc/server-members.ts';
import { absentItemsOf, endAbsence } from '../../../state/catalog/absent-items.ts';
import { logCommand } from '../../commands/commands.ts';
import type { FloatingParts } from './parts.ts';

const SYNC_LIMIT_MS = 30_000;
const RETRY_MS = 10_000;
/** Bounds a task and a log entry. The rest follows in further rounds. */
const MAX_REMOVALS = 1000;

export const absenceEnded = logCommand(
  ['absence-ended', 11],
  ({ tables }, fields: Parameters<typeof endAbsence>[1]) => endAbsence(tables, fields),
);

export class ReturningAgents {
  readonly #parts: FloatingParts;
  /** By agent: the monotonic time before which it is not asked again. */
  readonly #notBeforeMs = new Map<string, number>();

  constructor(parts: FloatingParts) {
    this.#parts = parts;
  }

  /** Call once per second. An agent of 0.11.0 finds out in its own sync instead, and its records stay until they are evicted. */
  tick(): void {
    const { context, mailboxes } = this.#parts;
    const nowMs = context.env.clock.monotonicMs();
    for (const [name, untilMs] of this.#notBeforeMs) if (nowMs >= untilMs) this.#notBeforeMs.delete(name);
    if (context.tables().absentItems.size === 0) return;
    for (const member of context.lan.members()) {
      const canAccount = member.status === 'alive' && memberLevel(member) >= VIRTUAL_AGENT_LEVEL;
      if (canAccount && !this.#notBeforeMs.has(member.name) && mailboxes.isResponsive(member.name))
        void this.#ask(member);
    }
  }

  async #ask({ name: node, tags: { id: nodeId = '' } }: GossipMember): Promise<void> {
    const { context, mailboxes } = this.#parts;
    const items = absentItemsOf(context.tables(), nodeId, node);
    if (items.length === 0) return;
    const dropped = items
      .flatMap(({ digest, fate }) => (fate === 'removed' ? digest : []))
      .slice(0, MAX_REMOVALS);
    const index = items.reduce((newest, each) => Math.max(newest, each.index), 0);
    this.#notBeforeMs.set(node, Number.POSITIVE_INFINITY);
    let pauseMs = RETRY_MS;
    try {
      if (await mailboxes.ask(node, { kind: 'account', nodeId, removed: dropped }, SYNC_LIMIT_MS)) {
        await context.propose(absenceEnded({ node, nodeId, index, dropped }));
        pauseMs = 0;
      }
    } catch (error) {
      logRetried(context.log, "failed to record an agent's return", error);
    }
    this.#notBeforeMs.set(node, context.env.clock.monotonicMs() + pauseMs);
  }
}
