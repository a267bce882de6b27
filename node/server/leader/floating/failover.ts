/** Moves floating services off agents that failed or left, to the next host. Used by the leader only. */

import type { Timer } from '../../../../shared/env.ts';
import { absentMachineOutput, isMachineCheck } from '../../../../shared/instances/machine-checks.ts';
import type { FloatingMove, FloatingPlace, FloatingResult } from '../../../../shared/model/floating.ts';
import type { GossipMember } from '../../../gossip/types.ts';
import { floatingAssign, floatingList, floatingResults } from '../../../rpc/endpoints.ts';
import { currentParts } from '../../../state/catalog/floating-records.ts';
import { BULK_THRESHOLD } from '../../../state/change.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import type { Tables } from '../../../state/tables.ts';
import { MAX_MOVES } from '../../endpoints/floating.ts';
import type { LeaderContext } from '../leader-context.ts';
import { homesOf, hostsOf, isHost, machineOf, successors } from './hosts.ts';

/** Maximum candidates tried per service. ID conflicts on more agents than this are implausible. */
const MAX_TRIES = 8;

/**
 * - `clear`: the node hosts no floating services.
 * - `wait`: its grace period is running; `onDue` fires when it ends.
 * - `stuck`: no agent can take the services.
 */
export type DrainResult = 'clear' | 'wait' | 'stuck';

/**
 * Invariant: `#failedSince` holds only failed members that hosted floating services when the failure was
 * observed.
 */
export class Failover {
  readonly #options: LeaderContext;
  readonly #onDue: () => void;
  readonly #failedSince = new Map<string, number>();
  #timer: Timer | undefined;
  #isStranded = false;

  /** @param onDue triggers reconciliation when a failed agent's grace period ends */
  constructor(parts: LeaderContext, onDue: () => void) {
    this.#options = parts;
    this.#onDue = onDue;
  }

  /** Whether a service remains on a departed agent because no target was available. */
  get isStranded(): boolean {
    return this.#isStranded;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Resets the grace period of a recovered node. */
  alive(node: string): void {
    this.#failedSince.delete(keyOf(node));
  }

  /** Drains a failed agent once its grace period has ended. Rejects with a `ConsulError`. */
  async clearFailed(node: string): Promise<DrainResult> {
    if (this.#hostedBy(node).length === 0) return 'clear';
    if (this.#leftMs(node) <= 0) return this.clear(node);
    this.#arm();
    return 'wait';
  }

  /** Drains an agent immediately. Rejects with a `ConsulError`. */
  async clear(node: string): Promise<DrainResult> {
    this.#failedSince.delete(keyOf(node));
    const hosted = this.#hostedBy(node);
    if (hosted.length === 0) return 'clear';
    const left = await this.#move(hosted);
    if (left.length === 0) return 'clear';
    this.#isStranded = true;
    return 'stuck';
  }

  /**
   * Moves all services without a live assigned agent. Rejects with a `ConsulError`.
   *
   * @param mayRejoin whether a node is missing from gossip only because this server has restarted
   */
  async sweep(mayRejoin = (_node: string) => false): Promise<void> {
    const liveNodes = new Set(
      this.#options.lan
        .members()
        .filter((member) => member.status !== 'left' && member.status !== 'failed')
        .map(({ name }) => keyOf(name)),
    );
    const waiting = (node: string) => (this.#isFailed(node) ? this.#leftMs(node) > 0 : mayRejoin(node));
    const orphans = this.#places().filter(({ node }) => !liveNodes.has(keyOf(node)) && !waiting(node));
    const left = orphans.length === 0 ? [] : await this.#move(orphans);
    this.#isStranded = left.length > 0;
  }

  /** @returns the placements that could not be moved */
  async #move(places: readonly FloatingPlace[]): Promise<readonly FloatingPlace[]> {
    await this.#suspendMachineChecks(places);
    const tables = this.#options.tables();
    const hosts = hostsOf(this.#options.lan.members(), this.#options, tables);
    const plans = places.map((place) => {
      const record = tables.floating.get(nameKey(place.id));
      return {
        place,
        candidates: record === undefined ? [] : successors(record, hosts).map(({ name }) => name),
      };
    });
    let left = plans;
    for (let attempt = 0; attempt < MAX_TRIES && left.length > 0; attempt++) {
      const moved = await this.#tryCandidates(left, attempt);
      left = left.filter(({ place }) => !moved.has(place.id));
    }
    if (left.length === 0) return [];
    // A changed generation means that a concurrent request moved the service.
    const now = new Map(this.#places().map(({ id, generation }) => [id, generation]));
    const stuck = left.map(({ place }) => place).filter(({ id, generation }) => now.get(id) === generation);
    if (stuck.length > 0)
      this.#options.log.warn('no agent can take over floating services', { services: stuck.length });
    return stuck;
  }

  /** Makes the checks critical that only the departed agent's machine can run. That keeps other machines from running them. */
  async #suspendMachineChecks(places: readonly FloatingPlace[]): Promise<void> {
    const tables = this.#options.tables();
    const hosts = hostsOf(this.#options.lan.members(), this.#options, tables);
    for (const [node, hosted] of Map.groupBy(places, (place) => place.node)) {
      const address = tables.nodes.get(nameKey(node))?.node.Address;
      const results = hosted
        .flatMap(({ id }) => tables.floating.get(nameKey(id)) ?? [])
        .filter(
          (record) =>
            address !== undefined && machineOf(record) === address && homesOf(record, hosts).length === 0,
        )
        .flatMap((record) => suspensionsOf(tables, record));
      for (let at = 0; at < results.length; at += BULK_THRESHOLD)
        await this.#options.state.write(floatingResults, {
          node,
          results: results.slice(at, at + BULK_THRESHOLD),
        });
    }
  }

  async #tryCandidates(
    plans: readonly { readonly place: FloatingPlace; readonly candidates: readonly string[] }[],
    attempt: number,
  ): Promise<ReadonlySet<string>> {
    const moves = plans.flatMap(({ place, candidates }): FloatingMove[] => {
      const node = candidates[attempt];
      return node === undefined ? [] : [{ id: place.id, generation: place.generation, node }];
    });
    const moved = new Set<string>();
    for (let at = 0; at < moves.length; at += MAX_MOVES) {
      const batch = moves.slice(at, at + MAX_MOVES);
      for (const id of await this.#options.state.write(floatingAssign, { moves: batch })) moved.add(id);
    }
    if (moved.size > 0) this.#options.log.info('moved floating services', { services: moved.size });
    return moved;
  }

  /** The live agents that can host floating services. */
  eligibleHosts(): readonly GossipMember[] {
    return this.#options.lan.members().filter((member) => isHost(member, this.#options.datacenter));
  }

  #hostedBy(node: string): readonly FloatingPlace[] {
    return this.#places().filter((place) => keyOf(place.node) === keyOf(node));
  }

  #places(): readonly FloatingPlace[] {
    return this.#options.state.read(floatingList, {});
  }

  #isFailed(node: string): boolean {
    return this.#options.lan
      .members()
      .some(({ name, status }) => keyOf(name) === keyOf(node) && status === 'failed');
  }

  /** A failed agent's remaining grace period, which starts with the first call. */
  #leftMs(node: string): number {
    const { env, floatingMoveAfterMs } = this.#options;
    const nowMs = env.clock.monotonicMs();
    const since = this.#failedSince.get(keyOf(node)) ?? nowMs;
    if (floatingMoveAfterMs > 0) this.#failedSince.set(keyOf(node), since);
    return since + floatingMoveAfterMs - nowMs;
  }

  #arm(): void {
    if (this.#timer !== undefined) return;
    const { clock } = this.#options.env;
    const dueMs = Math.min(...this.#failedSince.values()) + this.#options.floatingMoveAfterMs;
    this.#timer = clock.setTimer(Math.max(0, dueMs - clock.monotonicMs()), () => {
      this.#timer = undefined;
      this.#onDue();
    });
  }
}

function suspensionsOf(tables: Tables, record: FloatingRecord): FloatingResult[] {
  const { generation } = record;
  return currentParts(tables, record).flatMap(({ checks, service }) => {
    const output = absentMachineOutput(service.Address);
    return checks
      .filter(({ check, definition }) => isMachineCheck(definition) && check.Output !== output)
      .map(({ check }) => ({
        serviceId: service.ID,
        generation,
        checkId: check.CheckID,
        status: 'critical',
        output,
        wait: { awaitsMachine: true },
      }));
  });
}

/** Node names are case-insensitive. */
function keyOf(name: string): string {
  return name.toLowerCase();
}
