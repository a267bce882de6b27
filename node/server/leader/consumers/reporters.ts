/** Tracks which agents and gateways report their lookups, so that a list of consumers can name its gaps. */

import { LruCache } from '../../../../shared/lru-cache.ts';
import type { ConsumerReport, SeenGateway, Unreported } from '../../../../shared/model/consumers.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import { memberLevel, serverMember } from '../../../rpc/server-members.ts';
import type { LeaderContext } from '../leader-context.ts';

export const CONSUMERS_LEVEL = 5;
const MAX_REPORTERS = 50_000;
const MAX_GATEWAYS = 1000;
const MAX_NAMES = 10;

export type Source = 'agent' | 'gateway';

const GAPS = {
  oldAgent: ['agent', 'releases before 0.5.0 do not report'],
  silentAgent: [
    'agent',
    'no recent report (the first is not due yet, consumer_report_interval is 0, or the agent token lacks node:write)',
  ],
  old: ['gateway', 'releases before 0.5.0 do not report'],
  current: [
    'gateway',
    'no recent report (the first is not due yet, GATEWAY_CONSUMER_REPORT_INTERVAL is 0, or GATEWAY_TOKEN lacks node:read, or session:write on "gateway")',
  ],
  workers: ['gateway', 'on Workers, only the lookups that reach an agent are counted, without their address'],
  datacenter: ['datacenter', 'lookups from other datacenters are not counted'],
} as const;

/** Until when a report describes the present. One report may be lost. */
export function currentUntilMs({ IntervalMs }: ConsumerReport, nowMs: number): number {
  return nowMs + 2.5 * IntervalMs;
}

export class Reporters {
  /** By source and name. */
  readonly #untilMs = new LruCache<string, number>(MAX_REPORTERS);
  readonly #gateways = new LruCache<string, SeenGateway & { seenMs: number; untilMs: number }>(MAX_GATEWAYS);

  heard(source: Source, report: ConsumerReport, nowMs: number): void {
    const untilMs = currentUntilMs(report, nowMs);
    this.#untilMs.set(`${source} ${report.Name}`, untilMs);
    for (const each of report.Gateways) this.#gateways.set(each.Name, { ...each, seenMs: nowMs, untilMs });
  }

  unreported(
    { datacenter, lan, wan }: Pick<LeaderContext, 'datacenter' | 'lan' | 'wan'>,
    filter: AclFilter,
    nowMs: number,
  ): Unreported[] {
    const gaps = new Map<keyof typeof GAPS, Set<string>>();
    const add = (gap: keyof typeof GAPS, name: string) =>
      gaps.set(gap, (gaps.get(gap) ?? new Set()).add(name));
    const isSilent = (key: string, atMs: number) => (this.#untilMs.peek(key) ?? -Infinity) < atMs;
    for (const member of lan.members())
      if (['alive', 'failed'].includes(member.status) && isSilent(`agent ${member.name}`, nowMs))
        add(memberLevel(member) < CONSUMERS_LEVEL ? 'oldAgent' : 'silentAgent', member.name);
    // A gateway that has stopped was still reporting when it was last seen. Its processes share the name before `#`.
    for (const { Kind, Name, seenMs, untilMs } of this.#gateways.values())
      if (untilMs >= nowMs && isSilent(`gateway ${Name}`, seenMs)) add(Kind, Name.replace(/#.*/, ''));
    for (const server of (wan?.members() ?? []).map(serverMember))
      if (server?.status === 'alive' && server.datacenter !== datacenter)
        add('datacenter', server.datacenter);
    return [...gaps].map(([gap, names]) => {
      const [Kind, Reason] = GAPS[gap];
      const isVisible = (name: string) =>
        Kind === 'agent'
          ? filter.canRead('node', name)
          : Kind === 'datacenter' || filter.canRead('operator', '');
      return {
        Kind,
        Reason,
        Count: names.size,
        Names: [...names].filter(isVisible).sort().slice(0, MAX_NAMES),
      };
    });
  }
}
