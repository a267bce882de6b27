/**
 * Answers in a form that can be compared, and the expected answer of each kind of read. Whatever derives an expected
 * answer from the leader's responses is created anew for it, so that its caches are empty.
 */

import { createHttpLookups } from '../../../gateway/cache/dns-lookups.ts';
import {
  type BufferedResponse,
  headerOf,
  isRecord,
  parseJson,
  textOf,
} from '../../../gateway/http/message.ts';
import { splitTarget, withoutQuery } from '../../../gateway/http/target.ts';
import { createHealthMetrics } from '../../../gateway/routes/prometheus/health-metrics.ts';
import { createServiceDiscovery } from '../../../gateway/routes/prometheus/service-discovery.ts';
import { parseTopics, updateOf } from '../../../gateway/routes/watch/topics.ts';
import { DEFAULT_DNS_CONFIG } from '../../../shared/dns/config.ts';
import { createResolver } from '../../../shared/dns/resolver.ts';
import { buildQuery, plainAnswer } from '../../../shared/dns/testing/fake-catalog.ts';
import type { Clock } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import { silentLogger } from '../../../shared/log.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { buffered, type Get } from './deployment.ts';
import type { Read } from './reads.ts';

export interface Answer {
  readonly text: string;
  /** The exit reported a failure instead of an answer. */
  readonly isFailure?: boolean;
  /** The response says that it may be outdated. */
  readonly isMarkedStale?: boolean;
}

/** Fields in which a body describes the responding server instead of the state. */
const SERVER_FIELDS = new Set([
  'LastContact',
  'KnownLeader',
  'ConsistencyLevel',
  'Headers',
  'LastIndex',
  'ResolvedByAgent',
]);

export function httpAnswer(response: BufferedResponse): Answer {
  const { headers, status } = response;
  const json = parseJson(textOf(response));
  const body = json === undefined ? textOf(response) : JSON.stringify(json, comparable);
  return {
    text: status === 200 ? body : `status ${status}`,
    // `/v1/status/leader` reports a missing leader as an empty string.
    isFailure: status >= 500 || json === '',
    isMarkedStale:
      headerOf(headers, 'x-consul-knownleader') === 'false' || Number(headerOf(headers, 'age')) > 0,
  };
}

function comparable(key: string, value: unknown): unknown {
  if (SERVER_FIELDS.has(key)) return undefined;
  // A prepared query shuffles its instances.
  const isExecution = isRecord(value) && 'Failovers' in value && Array.isArray(value.Nodes);
  return isExecution ? { ...value, Nodes: sortedLines(value.Nodes as unknown[]) } : value;
}

export const dnsQuery = ({ target, type }: Read & { kind: 'dns' }): Uint8Array =>
  buildQuery(target, type, { udpSize: 4096 });

export function dnsAnswer(message: Uint8Array): Answer {
  const { additional, answers, rcode } = plainAnswer(message);
  return {
    text: [rcode, ...answers.sort(), ...additional.sort()].join('\n'),
    isFailure: rcode === 'SERVFAIL',
  };
}

/** @param entries the keys and values of each topic */
export function streamAnswer(entries: ReadonlyMap<string, ReadonlyMap<string, unknown>>): Answer {
  return {
    text: sortedLines(
      [...entries].flatMap(([topic, values]) => [...values].map((pair) => [topic, ...pair])),
    ).join('\n'),
  };
}

/** @throws Error if the read is a gateway operation without an entry in `DERIVED` */
export async function expectedAnswer(read: Read, get: Get, clock: Clock): Promise<Answer> {
  if (read.kind === 'api') return httpAnswer(await get(read.target));
  const fromLeader: Get = (target) => get(withoutQuery(target, 'stale', 'max_stale'));
  if (read.kind === 'dns') {
    const lookups = createHttpLookups({ read: fromLeader, token: '', maxCached: 1 });
    const env = { clock, random: new SeededRandom(1) };
    const resolver = createResolver(DEFAULT_DNS_CONFIG, lookups, { env, log: silentLogger });
    return dnsAnswer((await resolver.answer(dnsQuery(read), 'udp', '')) ?? new Uint8Array());
  }
  const derive = DERIVED[read.id];
  if (derive === undefined) throw new Error(`${read.id}: the test cannot derive the expected answer`);
  return derive(read.target, fromLeader, clock).catch((error: unknown) => {
    if (error instanceof ConsulError) return { text: `status ${error.status}` };
    throw error;
  });
}

const DERIVED: Readonly<Record<string, (target: string, read: Get, clock: Clock) => Promise<Answer>>> = {
  prometheusTargets: async (target, read) =>
    httpAnswer(await buffered(createServiceDiscovery(read)({ method: 'GET', target, headers: [] }))),
  prometheusHealth: async (target, read, clock) => {
    const poller = {
      hasLeader: () => true,
      backend: () => ({ kind: 'proconsul', product: 'proconsul' }) as const,
    };
    const route = createHealthMetrics({
      read,
      live: (request) => read(request.target),
      poller,
      clock,
      concurrency: 1,
    });
    return httpAnswer(await buffered(route({ method: 'GET', target, headers: [] })));
  },
  watch: async (target, read) => {
    const topics = new Map<string, Map<string, unknown>>();
    for (const topic of parseTopics(splitTarget(target).query)) {
      const response = await read(topic.target);
      if (response.status !== 200 && response.status !== 404) return httpAnswer(response);
      const entries = updateOf(topic.kind, response.body)?.entries ?? [];
      topics.set(topic.name, new Map(entries.map(({ key, json }) => [key, parseUint64Json(json)])));
    }
    return streamAnswer(topics);
  },
};

function sortedLines(items: readonly unknown[]): string[] {
  return items.map((item) => JSON.stringify(item)).sort();
}
