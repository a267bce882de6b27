/**
 * `GET /v1/prometheus/health`: serves the health of services as metrics. The whole catalog comes from one view, and a
 * selection from the per-service views of service discovery.
 */

import { inParallel } from '../../../shared/async/in-parallel.ts';
import type { CheckSummary, InstanceSummary } from '../../../shared/catalog/instance-lists.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { type Clock, sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { concatChunks } from '../../../shared/http/body.ts';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { lacks } from '../../../shared/model/api/support.ts';
import { CATALOG_DUMP_PATH } from '../../cache/cache-key.ts';
import type { NodeHealth } from '../../cache/large-lists.ts';
import { readByName } from '../../cache/read-by-name.ts';
import { type BufferedResponse, type HeaderList, headerOf, jsonOf } from '../../http/message.ts';
import { AGENT_PARTS, callerHeaders, parametersOf } from '../../http/scope.ts';
import { withoutQuery } from '../../http/target.ts';
import { textStream } from '../../http/text-stream.ts';
import type { PoolPoller } from '../../upstream/pool-poller.ts';
import { type Dispatch, internalRead } from '../../upstream/request.ts';
import {
  type CatalogHealth,
  type Chunks,
  catalogSeries,
  clusterSeries,
  type Instance,
  ITEMS_PER_CHUNK,
  retirementSeries,
  type SeriesOptions,
} from './health-series.ts';
import { retirementReader } from './retired-services.ts';
import {
  catalogRoute,
  expectOk,
  isSet,
  type PrometheusRoute,
  parseSelection,
  type ReadFromView,
  type Selection,
  type SelectServices,
} from './selection.ts';

export interface HealthMetricsOptions {
  readonly read: ReadFromView;
  /** Concurrent reads per scrape. */
  readonly concurrency: number;
  /** For the Raft peers and retired services, which have no blocking query. */
  readonly live: Dispatch;
  readonly poller: Pick<PoolPoller, 'backend' | 'hasLeader'>;
  readonly clock: Clock;
}

type Read = (target: string) => Promise<BufferedResponse>;
/** Yields no text, only so that other work may run. */
type Gathering = Generator<'', CatalogHealth, undefined>;

/** Combinations of `meta` and `summary` whose text is kept for one state of the catalog. */
const MAX_RENDERINGS = 4;
const SLICE_MS = 5;
/** The Raft peers are read about as often as an idle view is refreshed. */
const PEERS_TTL_MS = 60_000;
const PEERS_TIMEOUT_MS = 2000;
const MAX_DATACENTERS = 100;
const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

const encoder = new TextEncoder();

export function createHealthMetrics(options: HealthMetricsOptions): PrometheusRoute {
  const { clock, concurrency, poller } = options;
  const countPeers = peerCounter(options);
  const readRetirements = retirementReader(options.live, clock);
  const renderDump = dumpRenderer(clock);

  return catalogRoute(options.read, async (parameters, readAny, select, credentials) => {
    const selection = parseSelection(parameters);
    let [isStale, isLarge] = [false, false];
    const read: Read = async (target) => {
      const response = await readAny(target);
      isStale ||= headerOf(response.headers, 'x-proconsul-stale') !== undefined;
      isLarge ||= response.list !== undefined;
      return response;
    };
    const path = selection.isEverything ? CATALOG_DUMP_PATH : '/v1/catalog/nodes';
    const nodes = expectOk(await read(`${path}?${selection.datacenterQuery}`));
    const format: SeriesOptions = {
      product: poller.backend().product === 'consul' ? 'consul' : 'proconsul',
      metaKeys: parameters.getAll('meta'),
      isSummary: isSet(parameters, 'summary'),
    };
    const chunks = seriesOf(
      selection.isEverything
        ? healthOfDump(nodes)
        : await readSelection(nodes, selection, read, select, concurrency),
      format,
    );

    const peerCount = isStale ? undefined : await countPeers(selection, credentials);
    // The gateway polls only its own datacenter.
    const hasLeader =
      selection.datacenter === ''
        ? poller.hasLeader()
        : headerOf(nodes.headers, 'x-consul-knownleader') === 'true';
    const isUp = peerCount !== undefined;
    const retirements =
      isUp && hasLeader && !lacks(poller.backend(), OPERATIONS.internalUiRetirements.origin)
        ? await readRetirements(
            selection,
            credentials,
            selection.isEverything ? (nodes.list?.items ?? nodes.body) : undefined,
          )
        : [];
    const head = clusterSeries({ isUp, hasLeader, peerCount }) + retirementSeries(retirements);
    const headers = ['Content-Type', CONTENT_TYPE];
    if (isLarge) return { status: 200, headers, body: textStream(prefixed(head, chunks), clock) };
    const first = encoder.encode(head);
    const series = await (selection.isEverything
      ? renderDump(nodes, format, chunks)
      : encodeInSlices(chunks, clock));
    return { status: 200, headers, body: concatChunks([first, series], first.length + series.length) };
  });
}

/** Caches the text for as long as a view retains the body. */
function dumpRenderer(clock: Clock) {
  const rendered = new WeakMap<Uint8Array, Map<string, Promise<Uint8Array>>>();
  return (dump: BufferedResponse, format: SeriesOptions, chunks: Chunks): Promise<Uint8Array> => {
    const cached = rendered.get(dump.body) ?? new Map<string, Promise<Uint8Array>>();
    rendered.set(dump.body, cached);
    const key = JSON.stringify(format);
    const text = cached.get(key) ?? encodeInSlices(chunks, clock);
    if (cached.size < MAX_RENDERINGS) cached.set(key, text);
    return text;
  };
}

function* seriesOf(gathering: Gathering, format: SeriesOptions): Chunks {
  yield* catalogSeries(yield* gathering, format);
}

function* prefixed(head: string, chunks: Chunks): Chunks {
  yield head;
  yield* chunks;
}

/** Pauses between slices, so that other requests do not wait for a large catalog. */
async function encodeInSlices(chunks: Chunks, clock: Clock): Promise<Uint8Array> {
  const encoded: Uint8Array[] = [];
  let size = 0;
  let startMs = clock.monotonicMs();
  for (const chunk of chunks) {
    const bytes = encoder.encode(chunk);
    encoded.push(bytes);
    size += bytes.length;
    if (clock.monotonicMs() - startMs < SLICE_MS) continue;
    await sleep(clock, 0);
    startMs = clock.monotonicMs();
  }
  return concatChunks(encoded, size);
}

function* healthOfDump(dump: BufferedResponse): Gathering {
  // Consul appends the nodes that it has imported from peered clusters.
  const nodes = nodesOf<NodeHealth>(dump).filter(({ PeerName }) => !PeerName);
  const instances: Instance[] = [];
  for (const [at, { Node: node, Services, Checks }] of nodes.entries()) {
    const checksOf = Map.groupBy(Checks, ({ ServiceID }) => ServiceID.toLowerCase());
    for (const service of Services) {
      const checks = [...(checksOf.get('') ?? []), ...(checksOf.get(service.ID.toLowerCase()) ?? [])];
      instances.push({ node, service, Checks: checks });
    }
    if (at % ITEMS_PER_CHUNK === 0) yield '';
  }
  return { instances, checks: nodes.flatMap(({ Checks }) => Checks), nodeCount: nodes.length };
}

async function readSelection(
  nodes: BufferedResponse,
  selection: Selection,
  read: Read,
  select: SelectServices,
  concurrency: number,
): Promise<Gathering> {
  const nodeCount = nodesOf(nodes).length;
  const lists = await inParallel(await select(selection, read), concurrency, async (name) => {
    const response = await readByName(name, (segment) =>
      read(`/v1/health/service/${segment}?${selection.instanceQuery}`),
    );
    if (response !== undefined) return listOf<InstanceSummary>(expectOk(response));
    const quoted = JSON.stringify(name.slice(0, 256));
    throw new ConsulError(
      'bad-request',
      400,
      `The service ${quoted} cannot be selected: its name is not valid in a URL path.`,
    );
  });
  return healthOfLists(lists, nodeCount);
}

function* healthOfLists(lists: readonly (readonly InstanceSummary[])[], nodeCount: number): Gathering {
  // Services share nodes, and names that differ only in case select the same instances.
  const instances = new Map<string, Instance>();
  const checks = new Map<string, CheckSummary>();
  for (const [at, { Node, Service: service, Checks }] of lists.flat().entries()) {
    instances.set(JSON.stringify([Node.Node, service.ID]), { node: Node.Node, service, Checks });
    for (const check of Checks) checks.set(JSON.stringify([Node.Node, check.CheckID]), check);
    if (at % ITEMS_PER_CHUNK === 0) yield '';
  }
  return { instances: [...instances.values()], checks: [...checks.values()], nodeCount };
}

/** Every catalog lists its servers, so an empty one was filtered. As metrics, it would look like a cluster without failures. */
function nodesOf<T>(response: BufferedResponse): readonly T[] {
  const nodes = listOf<T>(response);
  if (nodes.length > 0) return nodes;
  throw new ConsulError(
    'permission-denied',
    403,
    "Permission denied: no node is visible. The token needs 'node:read' and 'service:read'.",
  );
}

/** Agents are trusted to follow the API schema, so only the top-level array is checked. */
function listOf<T>(response: BufferedResponse): readonly T[] {
  const parsed: unknown = response.list?.items ?? jsonOf(response);
  if (Array.isArray(parsed)) return parsed;
  throw new ConsulError('internal', 502, "The agent's response is not a JSON array.");
}

/** The function returns undefined if no server responds. */
function peerCounter({ live, clock }: HealthMetricsOptions) {
  const known = new LruCache<string, { readonly count: number; readonly untilMs: number }>(MAX_DATACENTERS);
  return async (
    { datacenter, datacenterQuery }: Selection,
    credentials: HeaderList,
  ): Promise<number | undefined> => {
    const last = known.get(datacenter);
    if (last !== undefined && clock.monotonicMs() < last.untilMs) return last.count;
    const target = withoutQuery(`/v1/status/peers?${datacenterQuery}`, ...parametersOf(AGENT_PARTS));
    const request = internalRead(target, callerHeaders(credentials, []));
    try {
      const response = await live({ ...request, retryForMs: PEERS_TIMEOUT_MS, limitMs: PEERS_TIMEOUT_MS });
      const peers = response.status === 200 ? jsonOf(response) : undefined;
      if (!Array.isArray(peers)) return undefined;
      known.set(datacenter, { count: peers.length, untilMs: clock.monotonicMs() + PEERS_TTL_MS });
      return peers.length;
    } catch (error) {
      if (error instanceof ConsulError) return undefined;
      throw error;
    }
  };
}
