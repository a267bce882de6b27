/** Moves a service between two live agents without changing its health or losing a heartbeat. */

import { isSameData } from '../../../../shared/collections/same-data.ts';
import { toConsulError } from '../../../../shared/errors.ts';
import { SECOND_OPINION_MS } from '../../../../shared/floating/floating-timing.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';
import type { FloatingCheck, FloatingMove } from '../../../../shared/model/floating.ts';
import { floatingAssign } from '../../../rpc/endpoints.ts';
import { isWorse, type Observation } from '../../../rpc/floating-messages.ts';
import { currentParts } from '../../../state/catalog/floating-records.ts';
import { sharesServiceId } from '../../../state/catalog/shared-ids.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { MAX_MOVES } from '../../endpoints/floating.ts';
import { hasTtl, isProbed, probeLimitMs, probeTask } from './check-tasks.ts';
import type { Disagreements } from './disagreements.ts';
import { homesOf, isAwayFromHome } from './hosts.ts';
import type { FloatingParts } from './parts.ts';

/** Invariant: a service has at most one move in progress, and at most one batch of moves is uncommitted. */
export class LiveMover {
  readonly #parts: FloatingParts;
  readonly #disagreements: Disagreements;
  readonly #moves = new Map<string, Promise<boolean>>();
  /** The moves between the release of their TTL checks and their commit. */
  readonly #handovers = new Map<string, Promise<boolean>>();
  readonly #uncommitted: { readonly move: FloatingMove; readonly done: (isMoved: boolean) => void }[] = [];
  #isCommitting = false;

  constructor(parts: FloatingParts, disagreements: Disagreements) {
    this.#parts = parts;
    this.#disagreements = disagreements;
  }

  isMoving(id: string): boolean {
    return this.#moves.has(id);
  }

  /** Whether the `DeregisterCriticalServiceAfter` of one of the service's checks is running. */
  awaitsRemoval(record: FloatingRecord): boolean {
    return this.#checksOf(record).some(
      ({ check, definition }) =>
        check.Status === 'critical' &&
        ((definition?.DeregisterCriticalServiceAfter ?? 0) > 0 || sharesServiceId(record)),
    );
  }

  /** Settles when the service's heartbeats have a definite destination again. Undefined if they have one. */
  handoverOf(id: string): Promise<boolean> | undefined {
    return this.#handovers.get(id);
  }

  /**
   * Moves the service to the first agent on which no check is worse than in the catalog. Never rejects.
   *
   * @param passedCheck a check that has just passed on that agent
   * @returns whether it moved
   */
  move(record: FloatingRecord, nodes: readonly string[], passedCheck?: string): Promise<boolean> {
    const move =
      this.#moves.get(record.id) ??
      this.#move(record, nodes, passedCheck).finally(() => this.#moves.delete(record.id));
    this.#moves.set(record.id, move);
    return move;
  }

  async #move(record: FloatingRecord, nodes: readonly string[], passedCheck?: string): Promise<boolean> {
    for (const node of nodes) {
      if (!(await this.#passesOn(node, record, passedCheck))) continue;
      const handover = this.#handOver(record, node);
      this.#handovers.set(record.id, handover);
      const isMoved = await handover;
      this.#handovers.delete(record.id);
      if (isMoved) return true;
    }
    return false;
  }

  async #passesOn(node: string, record: FloatingRecord, passedCheck: string | undefined): Promise<boolean> {
    // The statuses of an isolated agent's checks are out of date, and another machine's may be those of a namesake.
    const isUnreliable = this.#isIsolated(record) || this.#isHomecoming(record, node);
    const probed = (isUnreliable ? [] : this.#checksOf(record)).filter(
      ({ check, definition }) =>
        isProbed(definition) && isWorse('critical', check.Status) && check.CheckID !== passedCheck,
    );
    // Gossip takes seconds to notice a crash.
    if (probed.length === 0)
      return (await this.#parts.mailboxes.ask(node, { kind: 'ping' }, SECOND_OPINION_MS)) !== undefined;
    const trials = probed.map(async ({ check, definition }) => {
      const result = await this.#parts.mailboxes.ask(
        node,
        probeTask(definition, false),
        probeLimitMs(definition),
      );
      if (result === undefined) return false;
      const isPassed = !isWorse(result.status, check.Status);
      if (isPassed) this.#parts.findings.agreed(node, check.CheckID);
      else if (await this.#failsOnDrainingAgent(record, definition, result.status)) return true;
      else void this.#disagreements.examine(node, record.node, { check, definition });
      return isPassed;
    });
    return (await Promise.all(trials)).every(Boolean);
  }

  /** An instance that has just failed does so on every agent, which must neither hold up a drain nor count against one. */
  async #failsOnDrainingAgent(
    { node }: FloatingRecord,
    definition: CheckDefinition | null,
    status: Observation['status'],
  ): Promise<boolean> {
    const host = this.#parts.hosts.get(node);
    if (!host?.isDraining && !host?.isStopping) return false;
    const own = await this.#parts.mailboxes.ask(node, probeTask(definition, false), probeLimitMs(definition));
    return own !== undefined && !isWorse(status, own.status);
  }

  /** A move takes its statuses from the catalog, so the catalog must have each TTL check's last update. */
  async #handOver(tried: FloatingRecord, node: string): Promise<boolean> {
    // Applications that register again with every heartbeat change the generation all the time.
    const record = this.#parts.context.tables().floating.get(nameKey(tried.id));
    if (record?.since !== tried.since || !isSameData(definitionsOf(record), definitionsOf(tried)))
      return false;
    const { id, generation } = record;
    // An isolated agent cannot be told, and has gateways relay its heartbeats instead.
    const releases = (this.#isIsolated(record) ? [] : this.#checksOf(record))
      .filter(({ definition }) => hasTtl(definition))
      .map(async ({ check: { CheckID: check, Status } }) => {
        const result = await this.#parts.mailboxes.ask(
          record.node,
          { kind: 'release', check },
          SECOND_OPINION_MS,
        );
        this.#parts.paths.moved(check, result?.gateway ?? '');
        return result?.status === Status;
      });
    await this.#syncOutputs(record);
    if (!(await Promise.all(releases)).every(Boolean)) return false;
    return new Promise((done) => {
      this.#uncommitted.push({ move: { id, generation, node }, done });
      void this.#commit();
    });
  }

  /** Agents defer a change of output alone. A failure to sync it is no reason to keep the service there. */
  async #syncOutputs(record: FloatingRecord): Promise<void> {
    const { hosts, mailboxes } = this.#parts;
    const { id: service, node } = record;
    if (hosts.get(node) && !this.#isIsolated(record) && this.#checksOf(record).length > 0)
      await mailboxes.ask(node, { kind: 'sync', service }, SECOND_OPINION_MS);
  }

  async #commit(): Promise<void> {
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    while (this.#uncommitted.length > 0) {
      const batch = this.#uncommitted.splice(0, MAX_MOVES);
      const moved = await this.#parts.context.state
        .write(floatingAssign, { moves: batch.map(({ move }) => move) })
        .catch((error: unknown): string[] => {
          this.#parts.context.log.warn('failed to move floating services', {
            error: toConsulError(error).message,
          });
          return [];
        });
      for (const { done, move } of batch) done(moved.includes(move.id));
    }
    this.#isCommitting = false;
  }

  #isIsolated({ node }: FloatingRecord): boolean {
    return this.#parts.findings.has(node, 'leader-unreachable');
  }

  #isHomecoming(record: FloatingRecord, node: string): boolean {
    const hosts = this.#parts.hosts.all();
    return isAwayFromHome(record, hosts) && homesOf(record, hosts).some(({ key }) => key === nameKey(node));
  }

  #checksOf(record: FloatingRecord): FloatingCheck[] {
    return currentParts(this.#parts.context.tables(), record).flatMap(({ checks }) => checks);
  }
}

function definitionsOf({ parts }: FloatingRecord): unknown {
  return parts.map(({ checks }) => checks.map(({ definition }) => definition));
}
