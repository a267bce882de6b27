/** Tracks which agents and gateways report their lookups, so that a list of consumers can name its gaps. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
import { someOf } from '../../../../shared/consumers/describe.ts';
import type { ConsumerReport } from '../../../../shared/model/consumers.ts';
import { gatewayNameOf } from '../../../../shared/model/gateway-status.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import type { LeaderContext } from '../leader-context.ts';

/** For how many intervals a report describes the present. One report may be lost. */
export const CURRENT_INTERVALS = 2.5;
export const MAX_REPORTERS = 50_000;
const MAX_GATEWAYS = 1000;

export type Source = 'agent' | 'gateway';

export class Reporters {
  /** By source and name. */
  readonly #untilMs = new LruCache<string, number>(MAX_REPORTERS);
  readonly #gateways = new LruCache<string, { seenMs: number; untilMs: number }>(MAX_GATEWAYS);
  readonly #what: string;

  /** @param what the subject of the sentences about gaps */
  constructor(what = 'Lookups') {
    this.#what = what;
  }

  heard(source: Source, { name, intervalMs, gateways }: ConsumerReport, nowMs: number): void {
    const untilMs = nowMs + CURRENT_INTERVALS * intervalMs;
    this.#untilMs.set(`${source} ${name}`, untilMs);
    for (const gateway of gateways) this.#gateways.set(gateway, { seenMs: nowMs, untilMs });
  }

  /** The time since an agent last reported a poll of each gateway, in milliseconds. */
  gatewayPollAges(nowMs: number): Map<string, number> {
    const current = [...this.#gateways].filter(([, { untilMs }]) => untilMs >= nowMs);
    return new Map(current.map(([name, { seenMs }]) => [gatewayNameOf(name), nowMs - seenMs]));
  }

  *gaps({ datacenter, lan, wan }: LeaderContext, filter: AclFilter, nowMs: number): Iterable<string> {
    const isSilent = (key: string, atMs: number) => (this.#untilMs.peek(key) ?? -Infinity) < atMs;
    // A failed agent may only be cut off, and still serve from its caches.
    const members = lan.members().filter(({ status }) => status === 'alive' || status === 'failed');
    const agents = members.map(({ name }) => name).filter((name) => isSilent(`agent ${name}`, nowMs));
    yield* unreported(this.#what, 'agent', agents, (name) => filter.canRead('node', name));
    // A gateway that has stopped was still reporting when it was last seen.
    const gateways = [...this.#gateways]
      .filter(([name, { seenMs, untilMs }]) => untilMs >= nowMs && isSilent(`gateway ${name}`, seenMs))
      .map(([name]) => gatewayNameOf(name));
    yield* unreported(this.#what, 'gateway', [...new Set(gateways)], () => filter.canRead('operator', ''));
    if (wan?.members().some(({ status, tags }) => status === 'alive' && tags.dc !== datacenter))
      yield `${this.#what} from other datacenters are not counted.`;
  }
}

function* unreported(what: string, source: Source, names: string[], isVisible: (name: string) => boolean) {
  const visible = someOf(names.filter(isVisible).sort());
  const who = `${names.length} ${source}${names.length === 1 ? '' : 's'}${visible && ` (${visible})`}`;
  if (names.length > 0) yield `${what} at ${who} may be missing: no recent report.`;
}
