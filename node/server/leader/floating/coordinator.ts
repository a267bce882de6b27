/** Connects the leader's tasks for floating services on live agents, and reports the broken links that they find. */

import { repeat } from '../../../../shared/env.ts';
import { refused, toConsulError } from '../../../../shared/errors.ts';
import { LEADER_TICK_MS } from '../../../../shared/floating/floating-timing.ts';
import {
  type FloatingPart,
  type FloatingPlace,
  LINK_FINDING_TEXTS,
  type LinkFinding,
} from '../../../../shared/model/floating.ts';
import type { GossipMember } from '../../../gossip/types.ts';
import {
  type ExchangeRequest,
  type ExchangeResponse,
  type GatewayReport,
  MAX_BATCH,
  MAX_GATEWAY_NAME_LENGTH,
  type RelayedHeartbeat,
  type RelayedRecheck,
} from '../../../rpc/floating-messages.ts';
import { ISOLATED_TAG } from '../../../rpc/server-members.ts';
import { nodeNoted } from '../../endpoints/history.ts';
import type { LeaderContext } from '../leader-context.ts';
import { Balancer } from './balancer.ts';
import { Disagreements } from './disagreements.ts';
import { GatewayPaths } from './gateway-paths.ts';
import { Homecomings } from './homecomings.ts';
import { HostView } from './host-view.ts';
import { type FindingChange, LinkFindings } from './link-findings.ts';
import { LiveMover } from './live-mover.ts';
import { Mailboxes } from './mailboxes.ts';
import { Opinions } from './opinions.ts';
import type { FloatingParts } from './parts.ts';
import { chooseHost, decline, type Members } from './placement.ts';
import { RecentOutputs } from './recent-outputs.ts';
import { relayHeartbeat, relayRecheck } from './relay.ts';
import { ReturningAgents } from './returning-agents.ts';

const PRUNE_MS = 60_000;

/** The tasks of one leadership term. Its state is not replicated: agents repeat their open requests to a new leader. */
export class FloatingCoordinator {
  readonly outputs: RecentOutputs;
  readonly #returning: ReturningAgents;
  readonly #parts: FloatingParts;
  readonly #mover: LiveMover;
  readonly #balancer: Balancer;
  readonly #homecomings: Homecomings;
  readonly #opinions: Opinions;
  readonly #stops: (() => void)[] = [];

  constructor(context: LeaderContext) {
    const findings = new LinkFindings();
    this.#parts = {
      context,
      findings,
      mailboxes: new Mailboxes(context.env),
      hosts: new HostView(context, findings),
      paths: new GatewayPaths(),
    };
    this.outputs = new RecentOutputs(context.tables);
    this.#returning = new ReturningAgents(this.#parts);
    const disagreements = new Disagreements(this.#parts);
    this.#mover = new LiveMover(this.#parts, disagreements);
    this.#balancer = new Balancer(this.#parts, this.#mover);
    this.#homecomings = new Homecomings(this.#parts, this.#mover);
    this.#opinions = new Opinions(this.#parts, this.#balancer, disagreements);
  }

  start(): void {
    const { context, hosts, mailboxes } = this.#parts;
    const { clock } = context.env;
    this.#opinions.start();
    const timers = [
      repeat(clock, LEADER_TICK_MS, () => this.#tick()),
      repeat(clock, PRUNE_MS, () => mailboxes.prune()),
    ];
    const unsubscribe = context.lan.subscribe(() => hosts.membersChanged());
    this.#stops.push(unsubscribe, ...timers.map((timer) => () => timer.cancel()));
  }

  stop(): void {
    for (const stop of this.#stops.splice(0)) stop();
    this.#parts.mailboxes.stop();
  }

  findings(): LinkFinding[] {
    return this.#parts.findings.list();
  }

  async exchange(request: ExchangeRequest): Promise<ExchangeResponse> {
    if (request.doubts.length > MAX_BATCH) throw refused(`at most ${MAX_BATCH} doubts fit in one exchange`);
    const { mailboxes } = this.#parts;
    const response = mailboxes.exchange(request);
    if (mailboxes.isCurrent(request))
      for (const each of request.doubts) this.#opinions.examine(request.node, each);
    return response;
  }

  relay(heartbeat: RelayedHeartbeat): Promise<boolean> {
    return relayHeartbeat(this.#parts, this.#mover, this.outputs, heartbeat);
  }

  /** See `chooseHost`. */
  chooseHost(
    parts: readonly FloatingPart[],
    receiver: string,
    isDirect: boolean,
    members: Members,
  ): GossipMember {
    return chooseHost(this.#parts, parts, receiver, isDirect, members);
  }

  decline(place: FloatingPlace): Promise<boolean> {
    return decline(this.#parts, place);
  }

  isPolling(node: string): boolean {
    return this.#parts.mailboxes.isResponsive(node);
  }

  recheck(recheck: RelayedRecheck): Promise<boolean> {
    return relayRecheck(this.#parts, recheck);
  }

  gatewayHeard(report: GatewayReport): void {
    const { context, paths } = this.#parts;
    if (report.name.length > MAX_GATEWAY_NAME_LENGTH) throw refused('the name of the gateway is too long');
    paths.heard(report, context.env.clock.monotonicMs());
  }

  drain(node: string): Promise<void> {
    return this.#balancer.drain(node);
  }

  handOver(node: string): Promise<void> {
    return this.#balancer.handOver(node);
  }

  #tick(): void {
    const { context, findings, hosts } = this.#parts;
    const nowMs = context.env.clock.monotonicMs();
    const tables = context.tables();
    hosts.invalidate();
    for (const member of context.lan.members())
      if (member.status === 'alive' && ISOLATED_TAG in member.tags) findings.isolated(member.name, nowMs);
    for (const change of findings.tick(nowMs)) {
      void this.#report(change);
      if (change.finding.Kind === 'leader-unreachable' && !change.isResolved)
        void this.#balancer.moveAllFrom(change.finding.Node);
    }
    this.#returning.tick();
    if (tables.floating.size === 0) return;
    this.#homecomings.tick();
    this.#balancer.tick();
  }

  async #report({ finding: { Example, Kind, Node: node }, isResolved }: FindingChange): Promise<void> {
    const { log, propose } = this.#parts.context;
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
}
