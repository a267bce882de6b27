/** Tracks the agents that appear to have a broken link, from evidence that expires. Uses no clock or I/O. */

import { ISOLATION_REPORT_MS, MIN_ISOLATION_MS } from '../../../../shared/floating/floating-timing.ts';
import type { LinkFinding } from '../../../../shared/model/floating.ts';

/** Outlasts two rebalancing scans, which renew the evidence against an agent that has lost its services. */
const DISAGREEMENT_MS = 150_000;
/** A check whose disagreement was proven is tested again after this time. */
const PROOF_MS = 45_000;
const RELAY_MS = 60_000;
/** Gateways also relay briefly after an agent's restart, until they try it again. */
const MIN_RELAY_SPAN_MS = 3000;
const MAX_CHECKS_PER_FINDING = 10_000;

interface Evidence {
  readonly node: string;
  readonly kind: LinkFinding['Kind'];
  readonly firstMs: number;
  /** When the evidence of each check expires. */
  readonly checks: Map<string, number>;
  /** The checks among them whose disagreement was repeatable, with the time of that test. */
  readonly proven: Map<string, number>;
  isConclusive: boolean;
  isAnnounced: boolean;
}

export interface FindingChange {
  readonly finding: LinkFinding;
  readonly isResolved: boolean;
}

export class LinkFindings {
  readonly #evidence = new Map<string, Evidence>();

  /** A check kept failing on this agent while it passed on another. */
  disagreed(node: string, check: string, nowMs: number): void {
    const evidence = this.#add(node, 'checks-disagree', check, nowMs, DISAGREEMENT_MS);
    evidence.isConclusive = true;
    if (evidence.checks.has(check)) evidence.proven.set(check, nowMs);
  }

  /**
   * Adds a single disagreement to the agent's finding, which it does not prolong.
   *
   * @returns whether there is such a finding
   */
  corroborated(node: string, check: string, nowMs: number): boolean {
    if (!this.has(node, 'checks-disagree')) return false;
    this.#add(node, 'checks-disagree', check, nowMs, DISAGREEMENT_MS);
    return true;
  }

  isProven(node: string, check: string, nowMs: number): boolean {
    const evidence = this.#evidence.get(`checks-disagree ${node}`);
    return (
      evidence?.checks.has(check) === true && nowMs - (evidence.proven.get(check) ?? -Infinity) < PROOF_MS
    );
  }

  agreed(node: string, check: string): void {
    this.#evidence.get(`checks-disagree ${node}`)?.checks.delete(check);
  }

  /** The check fails on two agents, so its failure on any other says nothing about that one. */
  confirmed(check: string): void {
    for (const { checks, kind } of this.#evidence.values())
      if (kind === 'checks-disagree') checks.delete(check);
  }

  /** A gateway's heartbeat reached this agent only through another. */
  relayed(node: string, check: string, nowMs: number): void {
    const evidence = this.#add(node, 'gateway-unreachable', check, nowMs, RELAY_MS);
    if (nowMs - evidence.firstMs >= MIN_RELAY_SPAN_MS) evidence.isConclusive = true;
  }

  /** Call every second while gossip says that the agent cannot reach the leader. */
  isolated(node: string, nowMs: number): void {
    const evidence = this.#add(node, 'leader-unreachable', '', nowMs, ISOLATION_REPORT_MS);
    if (nowMs - evidence.firstMs >= MIN_ISOLATION_MS) evidence.isConclusive = true;
  }

  has(node: string, kind: LinkFinding['Kind']): boolean {
    return this.#evidence.get(`${kind} ${node}`)?.isConclusive === true;
  }

  list(): LinkFinding[] {
    return [...this.#evidence.values()].filter(({ isAnnounced }) => isAnnounced).map(findingOf);
  }

  /** Expires evidence. @returns the findings that began or ended since the last call */
  tick(nowMs: number): FindingChange[] {
    const changes: FindingChange[] = [];
    for (const [key, evidence] of this.#evidence) {
      for (const [check, untilMs] of evidence.checks) if (nowMs >= untilMs) evidence.checks.delete(check);
      for (const [check, provenMs] of evidence.proven)
        if (!evidence.checks.has(check) || nowMs - provenMs >= DISAGREEMENT_MS) evidence.proven.delete(check);
      if (evidence.kind === 'checks-disagree' && evidence.proven.size === 0) evidence.checks.clear();
      const isResolved = evidence.checks.size === 0;
      if (isResolved) this.#evidence.delete(key);
      if (evidence.isAnnounced === (evidence.isConclusive && !isResolved)) continue;
      evidence.isAnnounced = !isResolved;
      changes.push({ finding: findingOf(evidence), isResolved });
    }
    return changes;
  }

  #add(node: string, kind: LinkFinding['Kind'], check: string, nowMs: number, forMs: number): Evidence {
    const key = `${kind} ${node}`;
    const evidence = this.#evidence.get(key) ?? {
      node,
      kind,
      firstMs: nowMs,
      checks: new Map(),
      proven: new Map(),
      isConclusive: false,
      isAnnounced: false,
    };
    this.#evidence.set(key, evidence);
    if (evidence.checks.size < MAX_CHECKS_PER_FINDING || evidence.checks.has(check))
      evidence.checks.set(check, nowMs + forMs);
    return evidence;
  }
}

function findingOf({ checks, kind, node }: Evidence): LinkFinding {
  return { Node: node, Kind: kind, Checks: checks.size, Example: checks.keys().next().value ?? '' };
}
