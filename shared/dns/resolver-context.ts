/** The context shared by all resolver lookups, and the cache of rendered records. */

import type { MaybePromise } from '../async/maybe-promise.ts';
import type { InstanceSummary } from '../catalog/instance-lists.ts';
import { lineageOf } from '../catalog/list-copies.ts';
import type { Env } from '../env.ts';
import type { Logger } from '../log.ts';
import type { Node } from '../model/catalog.ts';
import type { DnsConfig } from './config.ts';
import type { InstanceSampler } from './instance-sampler.ts';
import type { DnsLookups } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import type { Name } from './name.ts';
import type { QueryTarget, Zones } from './question-name.ts';
import type { ZoneNames } from './records.ts';
import { soaRecord } from './records.ts';
import type { Recursion } from './recursion.ts';
import type { Sections } from './sections.ts';
import type { SizeLimits } from './trimming.ts';

/** The maximum length of a CNAME chain within the served zones. */
export const MAX_CNAME_DEPTH = 3;

/** The resolver context. It is rebuilt when the configuration changes. */
export interface ResolverContext {
  readonly config: DnsConfig;
  readonly zones: Zones;
  readonly zone: ZoneNames;
  readonly lookups: DnsLookups;
  readonly env: Env;
  readonly log: Logger;
  /** Undefined if no recursor is configured or the runtime cannot reach one. */
  readonly recursion: Recursion | undefined;
  readonly rendered: RenderedCache;
  /**
   * Resolves a host name in the served zones or through a recursor. Returns [] if it has no records.
   *
   * @param type the query type of the original question
   */
  resolveHost(host: Name, type: number, depth: number): MaybePromise<readonly ResourceRecord[]>;
}

/** A question for a name in a served zone. */
export interface ZoneQuestion {
  readonly name: Name;
  readonly type: number;
  readonly target: QueryTarget;
  /** The zone apex in the question's letter case. Undefined for the root zone. */
  readonly apex: Name | undefined;
  readonly limits: SizeLimits;
  readonly hasEdns: boolean;
  /** Used by prepared queries that sort by distance from the client. */
  readonly clientAddress: string;
  /** CNAME steps left, ≥ 0. */
  readonly depth: number;
}

export function soaOf(context: ResolverContext): ResourceRecord {
  return soaRecord(context.zone, context.config, context.env.clock.nowMs());
}

/** Limits the cached variants per lookup result. Most results need only a few. */
const MAX_VARIANTS_PER_RESULT = 32;

/**
 * Caches rendered records for the lifetime of their lookup result. Results are keyed by identity: lookups
 * return the same object until the data changes. The versions of a large service share their records.
 */
export class RenderedCache {
  readonly #nodes = new WeakMap<Node, Map<number, Sections>>();
  readonly #samplers = new WeakMap<object, Map<string, InstanceSampler>>();

  node(node: Node, type: number): Sections | undefined {
    return this.#nodes.get(node)?.get(type);
  }

  setNode(node: Node, type: number, sections: Sections): void {
    const forms = this.#nodes.get(node);
    if (forms === undefined) this.#nodes.set(node, new Map([[type, sections]]));
    else if (forms.size < MAX_VARIANTS_PER_RESULT) forms.set(type, sections);
  }

  /** @param form a cache key covering every input other than the result */
  sampler(entries: readonly InstanceSummary[], form: string, render: () => InstanceSampler): InstanceSampler {
    const result = lineageOf(entries) ?? entries;
    const forms = this.#samplers.get(result) ?? new Map<string, InstanceSampler>();
    const cached = forms.get(form);
    if (cached !== undefined) return cached.update(entries);
    const sampler = render();
    if (forms.size >= MAX_VARIANTS_PER_RESULT) forms.clear();
    forms.set(form, sampler);
    this.#samplers.set(result, forms);
    return sampler;
  }
}
