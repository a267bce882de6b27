/** The leader's driver for floating services on live agents: second opinions, heartbeat relay, draining and balance. */

import { repeat, sleep, type Timer, until } from '../../../../shared/env.ts';
import { ConsulError, refused, toConsulError } from '../../../../shared/errors.ts';
import {
  type FloatingCheck,
  LINK_FINDING_TEXTS,
  type LinkFinding,
} from '../../../../shared/model/floating.ts';
import { defineMetric } from '../../../lib/metrics.ts';
import {
  clipped,
  type Doubt,
  type ExchangeRequest,
  type ExchangeResponse,
  isWorse,
  MAX_BATCH,
  type RelayedHeartbeat,
  SECOND_OPINION_MS,
  type Verdict,
} from '../../../rpc/floating-messages.ts';
import { ISOLATED_TAG } from '../../../rpc/server-members.ts';
import { nameKey } from '../../../state/byte-text.ts';
import { clusterLevel } from '../../../state/cluster-level.ts';
import { floatingOn } from '../../../state/floating-records.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { nodeNoted } from '../../endpoints/history.ts';
import type { LeaderContext } from '../leader-context.ts';
import { BalanceScan, type PlannedMove } from './balance-scan.ts';
import {
  betterHosts,
  COORDINATION_LEVEL,
  destinations,
  type Host,
  hostsOf,
  preferring,
  witnesses,
} from './hosts.ts';
import { type FindingChange, LinkFindings } from './link-findings.ts';
import { Mailboxes } from './mailboxes.ts';
import { MoveBackoff } from './move-backoff.ts';
import { createPins } from './pins.ts';
import { hasTtl, isProbed, probeLimitMs, probeTask, Relocator } from './relocator.ts';
import { type OpinionInput, SecondOpinion } from './second-opinion.ts';

const TICK_MS = 1000;
const PRUNE_MS = 60_000;
/** How long agents may need to find a new leader. */
const RECONNECT_MS = 5000;
/** Bounds the concurrent trials for balance, and those of each drain. */
const MAX_TRIALS = 128;
const MAX_DESTINATIONS = 3;
/** Below the gateway's write timeout. The periodic scan moves what is left. */
const DRAIN_MS = 10_000;
const MAX_ID_LENGTH = 64;
const DRAIN_ROUNDS = 4;
const DRAIN_PAUSE_MS = 600;

const OPINIONS = defineMetric(
  'counter',
  'floating.second_opinions',
  'verdicts',
  'Second opinions on failing floating checks, by `verdict`: `confirmed`, `overruled` or `unconfirmed`.',
);
const MOVES = defineMetric(
  'counter',
  'floating.moves',
  'services',
  'Floating services moved between live agents, by `reason`: `disagreement`, `balance` or `drain`.',
);

/** The tasks of one leadership term. Its state is not replicated: agents repeat their doubts to a new leader. */
export class FloatingCoordinator {
  readonly #o: LeaderContext;
  readonly #mailboxes: Mailboxes;
  readonly #relocator: Relocator;
  readonly #findings = new LinkFindings();
  readonly #backoff = new MoveBackoff();
  readonly #scan = new BalanceScan();
  /** Agents whose drain request may be ahead of their gossip tag, with the time until which it counts. */
  readonly #draining = new Map<string, number>();
  readonly #stops: (() => void)[] = [];
  #cachedHosts: readonly Host[] | undefined;
  #cachedPins: ((record: FloatingRecord) => boolean) | undefined;
  #reconnectedMs = 0;
  #trials = 0;

  constructor(parts: LeaderContext) {
    this.#o = parts;
    this.#mailboxes = new Mailboxes(parts.env);
    this.#relocator = new Relocator(
      parts,
      this.#mailboxes,
      this.#findings,
      (node) => this.#hostOf(node)?.isDraining === true,
    );
  }

  start(): void {
    const { clock } = this.#o.env;
    this.#reconnectedMs = clock.monotonicMs() + RECONNECT_MS;
    const timers = [
      repeat(clock, TICK_MS, () => this.#tick()),
      repeat(clock, PRUNE_MS, () => this.#mailboxes.prune()),
    ];
    const unsubscribe = this.#o.lan.subscribe(() => {
      this.#cachedHosts = undefined;
    });
    this.#stops.push(unsubscribe, ...timers.map((timer) => () => timer.cancel()));
  }

  stop(): void {
    for (const stop of this.#stops.splice(0)) stop();
    this.#mailboxes.stop();
  }

  findings(): LinkFinding[] {
    return this.#findings.list();
  }

  async exchange(request: ExchangeRequest): Promise<ExchangeResponse> {
    if (request.doubts.length > MAX_BATCH) throw refused(`at most ${MAX_BATCH} doubts fit in one exchange`);
    const response = this.#mailboxes.exchange(request);
    if (this.#mailboxes.isCurrent(request))
      for (const doubt of request.doubts) this.#examine(request.node, doubt);
    return response;
  }

  /**
   * Delivers a TTL update to the assigned agent.
   *
   * @returns false if no floating service has the check
   * @throws ConsulError 503 unless that agent acknowledges it
   */
  async relay({ check, id, result, unreachable }: RelayedHeartbeat): Promise<boolean> {
    await this.#relocator.handoverOf(this.#find(check)?.record.id ?? '');
    const found = this.#find(check);
    if (found === undefined) return false;
    if (!hasTtl(found.definition))
      throw refused(`CheckID ${JSON.stringify(check)} does not have associated TTL`);
    const { node } = found.record;
    const task = {
      kind: 'heartbeat',
      check: found.check.CheckID,
      result: clipped(result),
      id: id.slice(0, MAX_ID_LENGTH),
    } as const;
    const isDelivered =
      this.#hostOf(node)?.takesTasks && (await this.#mailboxes.ask(node, task, SECOND_OPINION_MS));
    if (!isDelivered)
      throw new ConsulError(
        'timeout',
        503,
        `The agent of check ${JSON.stringify(check)} did not acknowledge the update.`,
      );
    if (unreachable === node) this.#findings.relayed(node, check, this.#nowMs());
    return true;
  }

  /** Moves an agent's services away without the usual pacing. Resolves when no more can move, or after a time limit. */
  drain(node: string): Promise<void> {
    this.#draining.set(nameKey(node), this.#nowMs() + DRAIN_MS);
    this.#cachedHosts = undefined;
    const drained = this.#moveAllFrom(node);
    return until(this.#o.env.clock, DRAIN_MS, (happened) => {
      void drained.then(happened);
      return () => undefined;
    });
  }

  /** A further round catches services that were being registered or had only just arrived. */
  async #moveAllFrom(node: string): Promise<void> {
    for (let round = 0; round < DRAIN_ROUNDS; round++) {
      const plans = floatingOn(this.#o.tables(), nameKey(node))
        .map((record) => ({ record, hosts: betterHosts(record, this.#isPinned(record), this.#hosts()) }))
        .filter(({ hosts }) => hosts.length > 0);
      if (plans.length === 0) return;
      if (round > 0) await sleep(this.#o.env.clock, DRAIN_PAUSE_MS);
      const work = async () => {
        for (let plan = plans.pop(); plan !== undefined; plan = plans.pop()) await this.#relocate(plan);
      };
      await Promise.all(Array.from({ length: MAX_TRIALS }, work));
    }
  }

  /** A doubt from any but the assigned agent gets no verdict: that agent is about to drop the check. */
  #examine(node: string, doubt: Doubt): void {
    const found = this.#find(doubt.check);
    if (found === undefined || nameKey(found.record.node) !== nameKey(node)) return;
    const { definition, record } = found;
    const able = isProbed(definition)
      ? witnesses(record, definition ?? {}, doubt.attempt, this.#hosts()).map(({ name }) => name)
      : [];
    const ordered = preferring((name) => this.#mailboxes.isResponsive(name), able);
    const opinion = new SecondOpinion(doubt, ordered, this.#nowMs(), this.#reconnectedMs);
    let timer: Timer | undefined;
    const probeFrom = async (witness: string) => {
      const onStarted = () => step({ kind: 'started', witness });
      const task = probeTask(definition, doubt.isUrgent);
      const result = await this.#mailboxes.ask(witness, task, probeLimitMs(definition), onStarted);
      step({ kind: 'finished', witness, result });
    };
    const step = (input: OpinionInput) => {
      for (const effect of opinion.step(input, this.#nowMs()))
        if (effect.kind === 'ask') void probeFrom(effect.witness);
        else this.#announce(record, definition, effect.verdict);
      timer?.cancel();
      const dueMs = opinion.nextDueMs;
      if (dueMs !== undefined)
        timer = this.#o.env.clock.setTimer(Math.max(1, dueMs - this.#nowMs()), () => step({ kind: 'tick' }));
    };
    step({ kind: 'tick' });
  }

  #announce(record: FloatingRecord, definition: FloatingCheck['definition'], verdict: Verdict): void {
    const { check, kind } = verdict;
    this.#mailboxes.tell(record.node, verdict);
    if (kind !== 'alone') this.#o.metrics.counter(OPINIONS, { verdict: kind }).add();
    if (kind === 'confirmed') this.#findings.confirmed(check);
    if (kind !== 'overruled') return;
    void this.#noteDisagreement(record.node, definition, verdict);
    void this.#moveToWitness(record, verdict);
  }

  /** The target may have recovered between the two probes, so the overruled agent gets to probe again. */
  async #noteDisagreement(
    node: string,
    definition: FloatingCheck['definition'],
    { check, result }: Verdict,
  ): Promise<void> {
    if (!this.#findings.has(node, 'checks-disagree', check)) {
      const again = await this.#mailboxes.ask(node, probeTask(definition, false), probeLimitMs(definition));
      if (again === undefined || !isWorse(again.status, result?.status ?? '')) return;
    }
    this.#findings.disagreed(node, check, this.#nowMs());
  }

  /** A service that may not move yet keeps the witness's status, because its agent asks again after every probe. */
  async #moveToWitness(record: FloatingRecord, { check, witnesses: [witness = ''] }: Verdict): Promise<void> {
    this.#findings.agreed(witness, check);
    if (this.#relocator.isMoving(record.id) || !this.#backoff.mayMove(record.id, this.#nowMs())) return;
    const pair = [this.#hostOf(record.node) ?? [], this.#hostOf(witness) ?? []].flat();
    if (!destinations(record, this.#isPinned(record), pair).some(({ name }) => name === witness)) return;
    if (!(await this.#relocator.move(record, [witness], check))) return;
    this.#backoff.moved(record.id, this.#nowMs());
    this.#o.metrics.counter(MOVES, { reason: 'disagreement' }).add();
  }

  #tick(): void {
    const nowMs = this.#nowMs();
    const tables = this.#o.tables();
    this.#cachedHosts = undefined;
    this.#cachedPins = undefined;
    for (const [key, untilMs] of this.#draining) if (nowMs >= untilMs) this.#draining.delete(key);
    const isIdle = tables.floating.size === 0 || clusterLevel(tables) < COORDINATION_LEVEL;
    for (const member of isIdle ? [] : this.#o.lan.members())
      if (member.status === 'alive' && ISOLATED_TAG in member.tags)
        this.#findings.isolated(member.name, nowMs);
    for (const change of this.#findings.tick(nowMs)) {
      void this.#report(change);
      if (change.finding.Kind === 'leader-unreachable' && !change.isResolved)
        void this.#moveAllFrom(change.finding.Node);
    }
    if (isIdle) return;
    for (const planned of this.#scan.tick(tables, this.#hosts(), MAX_TRIALS - this.#trials, nowMs)) {
      this.#trials++;
      void this.#relocate(planned).then(() => this.#trials--);
    }
  }

  async #relocate({ hosts, record }: PlannedMove): Promise<void> {
    const current = this.#hostOf(record.node);
    const reason = current?.isDraining || current?.isIsolated ? 'drain' : 'balance';
    if (reason === 'balance' && !this.#backoff.mayMove(record.id, this.#nowMs())) return;
    // A move would restart the `DeregisterCriticalServiceAfter` delay.
    if (reason === 'balance' && this.#relocator.awaitsRemoval(record)) return;
    const nodes = hosts
      .slice(0, MAX_DESTINATIONS)
      .map(({ name }) => name)
      .filter((name) => reason === 'drain' || !this.#findings.has(name, 'gateway-unreachable'));
    const isStarted = this.#relocator.isMoving(record.id);
    const isMoved = await this.#relocator.move(
      record,
      nodes.filter((name) => this.#mailboxes.isResponsive(name)),
    );
    if (isMoved && !isStarted) this.#o.metrics.counter(MOVES, { reason }).add();
  }

  async #report({ finding: { Example, Kind, Node: node }, isResolved }: FindingChange): Promise<void> {
    const { log, propose } = this.#o;
    const text = LINK_FINDING_TEXTS[Kind];
    const detail = isResolved ? `resolved: ${text}` : text;
    if (isResolved) log.info(detail, { node });
    else log.warn(detail, { node, ...(Example !== '' && { check: Example }) });
    try {
      await propose(nodeNoted({ node, detail }));
    } catch (error) {
      log.warn('failed to record a finding in the history', { node, error: toConsulError(error).message });
    }
  }

  #find(checkId: string): (FloatingCheck & { readonly record: FloatingRecord }) | undefined {
    const key = nameKey(checkId);
    const record = this.#o.tables().floatingByCheck.get(key);
    const found = record?.parts
      .flatMap(({ checks }) => checks)
      .find(({ check }) => nameKey(check.CheckID) === key);
    return record && found && { ...found, record };
  }

  #hosts(): readonly Host[] {
    const { datacenter, lan, tables } = this.#o;
    this.#cachedHosts ??= hostsOf(lan.members(), datacenter, tables()).map((host) => ({
      ...host,
      isDraining: host.isDraining || this.#draining.has(host.key),
      isIsolated: host.isIsolated && this.#findings.has(host.name, 'leader-unreachable'),
    }));
    return this.#cachedHosts;
  }

  #isPinned(record: FloatingRecord): boolean {
    this.#cachedPins ??= createPins(this.#o.tables());
    return this.#cachedPins(record);
  }

  #hostOf(node: string): Host | undefined {
    const own = nameKey(node);
    return this.#hosts().find(({ key }) => key === own);
  }

  #nowMs(): number {
    return this.#o.env.clock.monotonicMs();
  }
}
