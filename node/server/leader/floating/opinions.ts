/** Gets a second opinion on each request of an agent, and acts on the verdict. */

import { sleep, type Timer } from '../../../../shared/env.ts';
import { RECONNECT_MS, SECOND_OPINION_MS } from '../../../../shared/floating/floating-timing.ts';
import {
  confirmationLimitMs,
  type HeartbeatPath,
  type OpinionRequest,
  type Verdict,
} from '../../../rpc/floating-messages.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import { OPINIONS } from '../leader-metrics.ts';
import type { Balancer } from './balancer.ts';
import {
  findCheck,
  isProbed,
  type PlacedCheck,
  portCheckOf,
  probeLimitMs,
  probeTask,
} from './check-tasks.ts';
import type { Disagreements } from './disagreements.ts';
import { preferring, witnesses } from './hosts.ts';
import type { FloatingParts } from './parts.ts';
import { type OpinionInput, SecondOpinion } from './second-opinion.ts';

const REPORT_POLL_MS = 100;

export class Opinions {
  readonly #parts: FloatingParts;
  readonly #balancer: Balancer;
  readonly #disagreements: Disagreements;
  #reconnectedMs = 0;

  constructor(parts: FloatingParts, balancer: Balancer, disagreements: Disagreements) {
    this.#parts = parts;
    this.#balancer = balancer;
    this.#disagreements = disagreements;
  }

  start(): void {
    this.#reconnectedMs = this.#nowMs() + RECONNECT_MS;
  }

  /** A request from any but the assigned agent gets no verdict: that agent is about to drop the check. */
  examine(node: string, request: OpinionRequest): void {
    const found = findCheck(this.#parts.context.tables(), request.check);
    if (found === undefined || nameKey(found.record.node) !== nameKey(node)) return;
    if (request.path === undefined) this.#askWitnesses(found, request);
    else void this.#judgePath(node, request, request.path);
  }

  #askWitnesses(found: PlacedCheck, request: OpinionRequest): void {
    const { context, hosts, mailboxes } = this.#parts;
    const { record } = found;
    const definition = request.isPortClosed ? portCheckOf(found) : found.definition;
    const able = isProbed(definition)
      ? witnesses(record, definition ?? {}, request.attempt, hosts.all()).map(({ name }) => name)
      : [];
    const ordered = preferring((name) => mailboxes.isResponsive(name), able);
    const opinion = new SecondOpinion(request, ordered, this.#nowMs(), this.#reconnectedMs);
    let timer: Timer | undefined;
    const probeFrom = async (witness: string) => {
      const onStarted = () => step({ kind: 'started', witness });
      const task = probeTask(definition, request.isUrgent);
      const limitMs = request.isUrgent ? probeLimitMs(definition) : confirmationLimitMs(definition);
      const result = await mailboxes.ask(witness, task, limitMs, onStarted);
      step({ kind: 'finished', witness, result });
    };
    const step = (input: OpinionInput) => {
      for (const effect of opinion.step(input, this.#nowMs()))
        if (effect.kind === 'ask') void probeFrom(effect.witness);
        else this.#announce(found, request, effect.verdict);
      timer?.cancel();
      const dueMs = opinion.nextDueMs;
      if (dueMs !== undefined)
        timer = context.env.clock.setTimer(Math.max(1, dueMs - this.#nowMs()), () => step({ kind: 'tick' }));
    };
    step({ kind: 'tick' });
  }

  /** A TTL that is shorter than a few reports of its gateway has to wait for the next one. */
  async #judgePath(node: string, { check, serial }: OpinionRequest, path: HeartbeatPath): Promise<void> {
    const { context, mailboxes, paths } = this.#parts;
    const waitMs = () => paths.waitMs(check, path, this.#nowMs());
    const isPending = () => paths.isReportPending(path, SECOND_OPINION_MS, this.#nowMs());
    const endMs = this.#nowMs() + SECOND_OPINION_MS;
    while (waitMs() > 0 && isPending() && this.#nowMs() < endMs)
      await sleep(context.env.clock, REPORT_POLL_MS);
    const [retryMs, gateway] = [waitMs(), paths.gatewayOf(check, path)];
    const kind = retryMs > 0 ? 'no-path' : 'alone';
    mailboxes.tell(node, { serial, check, kind, witnesses: [], result: null, retryMs, gateway });
  }

  #announce(found: PlacedCheck, request: OpinionRequest, verdict: Verdict): void {
    const { context, findings, mailboxes } = this.#parts;
    const { check, kind } = verdict;
    mailboxes.tell(found.record.node, verdict);
    if (kind !== 'alone') context.metrics.counter(OPINIONS, { verdict: kind }).add();
    if (request.isPortClosed) return;
    if (kind === 'confirmed') findings.confirmed(check);
    if (kind === 'overruled') void this.#overruled(found, verdict);
  }

  async #overruled(found: PlacedCheck, { check, witnesses: [witness = ''] }: Verdict): Promise<void> {
    this.#parts.findings.agreed(witness, check);
    if (await this.#disagreements.examine(found.record.node, witness, found))
      await this.#balancer.moveToWitness(found.record, witness, check);
  }

  #nowMs(): number {
    return this.#parts.context.env.clock.monotonicMs();
  }
}
