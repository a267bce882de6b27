/**
 * Parses the large lists that DNS and the Prometheus routes read, as they arrive, and keeps only the fields that those
 * need. A large service is then kept current by its changes. The layers above treat the result like a small response.
 */

import { Cancellation } from '../../shared/async/cancellation.ts';
import {
  checkSummaries,
  entryInterner,
  type InstanceSummary,
  summaryOf,
} from '../../shared/catalog/instance-lists.ts';
import { applyChanges, instanceCopy, ListCopies, type ListCopy } from '../../shared/catalog/list-copies.ts';
import { valueSize } from '../../shared/collections/value-size.ts';
import type { Clock } from '../../shared/env.ts';
import type { ReceivedList } from '../../shared/formats/json-batches.ts';
import type { InstanceChanges } from '../../shared/model/catalog.ts';
import type { NodeInfo } from '../../shared/model/ui.ts';
import { type ListMemory, MAX_SMALL_BYTES, receiveList, withinSmallSize } from '../http/list-memory.ts';
import {
  type BufferedResponse,
  discard,
  EMPTY,
  type HeaderList,
  type ParsedList,
  type UpstreamResponse,
} from '../http/message.ts';
import { splitTarget, withoutQuery, withQuery } from '../http/target.ts';
import { type Dispatch, type Layer, type PoolRequest, withoutWait } from '../upstream/request.ts';
import { CATALOG_DUMP_PATH, coalescingKey, isOwnRead, withoutOwnMark } from './cache-key.ts';
import { indexOf } from './follow.ts';

/** The fields of a node in the catalog dump that the health metrics use. */
export interface NodeHealth extends Pick<NodeInfo, 'Node'> {
  readonly PeerName?: string | undefined;
  readonly Services: readonly Pick<NodeInfo['Services'][number], 'ID' | 'Service' | 'Tags' | 'Meta'>[];
  readonly Checks: InstanceSummary['Checks'];
}

export interface LargeLists {
  readonly layer: Layer;
  /** Parses a list that was stored for an outage, once for as long as it is in use. */
  restore(
    request: PoolRequest,
    storedMs: number,
    text: () => ReadableStream<Uint8Array>,
  ): Promise<ParsedList>;
  stop(): void;
}

export interface LargeListsOptions {
  readonly memory: ListMemory;
  readonly isConsul: () => boolean;
  readonly isLongRunning: boolean;
  readonly clock: Clock;
}

/** A `service` can send changes, and `results` differ with each read. */
type Shape = 'service' | 'instances' | 'results' | 'dump' | 'nodes';

interface ListRead {
  readonly shape: Shape;
  readonly key: string;
  /** The lists of one service can share entries. */
  readonly group: string;
}

export function createLargeLists({ memory, isConsul, isLongRunning, clock }: LargeListsOptions): LargeLists {
  const copies = new ListCopies<object>(memory, clock, isLongRunning);
  // A Worker has no views that would retain a copy.
  memory.onShortage(() => (isLongRunning ? copies.dropIdle() : copies.dropIdle(0)));
  const reloading = new Set<string>();
  const restoring = new Map<string, Promise<ParsedList>>();

  const receive = (
    body: UpstreamResponse['body'],
    { shape, group }: ListRead,
  ): Promise<ReceivedList<object>> =>
    receiveList(body, isLongRunning ? memory : memory.remainder(), group, (charge) => {
      // A group's lists have one shape.
      const intern = entryInterner(hasInstances(shape) ? (copies.listsOf(group) as InstanceSummary[][]) : []);
      let last: InstanceSummary | undefined;
      const keep = (item: InstanceSummary & NodeHealth): object => {
        if (!hasInstances(shape)) return charged(shape === 'dump' ? nodeHealthOf(item) : COUNTED, charge);
        const summary = summaryOf(item, last);
        last = intern(summary);
        return last === summary ? charged(summary, charge) : last;
      };
      return { keep };
    });

  const keepWhole = (
    read: ListRead,
    received: ReceivedList<object>,
    index: number,
    key = read.key,
  ): ParsedList => {
    const { items, envelope, receivedBytes } = received;
    if (read.shape === 'results') return { items, envelope, isKept: false };
    const nowMs = clock.monotonicMs();
    const visibility = typeof envelope?.Visibility === 'string' ? envelope.Visibility : undefined;
    const copy = hasInstances(read.shape)
      ? instanceCopy(items as InstanceSummary[], index, visibility, nowMs)
      : { items, index, visibility, loadedMs: nowMs };
    const resentBytes = visibility === undefined ? receivedBytes : 0;
    return { items: copy.items, resentBytes, isKept: copies.set(key, read.group, copy) };
  };

  /** @returns a small response, or one that is no success, as it is */
  const readPlain = async (next: Dispatch, request: PoolRequest, read: ListRead, mayAskAgain: boolean) => {
    const response = await withinSmallSize(await next(request));
    if (response.isLarge && mayAskAgain) {
      discard(response);
      return readChanges(next, withoutWait(request), read, undefined);
    }
    if (response.isLarge)
      return withList(response, keepWhole(read, await receive(response.body, read), indexOf(response) ?? 0));
    if (response.status < 429) copies.delete(read.key);
    return response;
  };

  const readChanges = async (
    next: Dispatch,
    request: PoolRequest,
    read: ListRead,
    base: ListCopy | undefined,
  ): Promise<UpstreamResponse> => {
    const response = await next(changesRequest(request, base));
    if (response.status !== 200) return response;
    const index = indexOf(response) ?? 0;
    const received = await receive(response.body, read);
    const { envelope, items, receivedBytes } = received;
    if (!envelope?.Since) {
      if (receivedBytes > MAX_SMALL_BYTES) return withList(response, keepWhole(read, received, index));
      // Only the plain form of a small response can be stored and shared with clients.
      return readPlain(next, withoutWait(request), read, false);
    }
    // Agents are trusted to follow the API schema.
    const applied = applyChanges(
      base,
      { ...envelope, Nodes: items } as InstanceChanges<InstanceSummary>,
      index,
    );
    if (base === undefined || applied === undefined)
      return readChanges(next, withoutWait(request), read, undefined);
    const isKept = copies.advance(read.key, base, applied.copy, applied.difference);
    return withList(response, { items: applied.copy.items, isKept });
  };

  const reload = (next: Dispatch, request: PoolRequest, read: ListRead): void => {
    if (!isLongRunning || reloading.has(read.key)) return;
    reloading.add(read.key);
    const end = () => reloading.delete(read.key);
    const background = { ...withoutWait(request), cancel: new Cancellation(), isUrgent: false };
    // A failure leaves the copy in use until it expires.
    readChanges(next, background, read, undefined).then(discard).then(end, end);
  };

  const layer: Layer = (next) => (marked) => {
    if (!isOwnRead(marked.headers)) return next(marked);
    const request = { ...marked, headers: withoutOwnMark(marked.headers) };
    const read = listReadOf(request);
    if (read === undefined) return next(request);
    const copy = copies.get(read.key);
    const hasChanges = read.shape === 'service' && !isConsul();
    if (copy === undefined || !hasChanges) return readPlain(next, request, read, hasChanges);
    const age = copies.ageOf(copy);
    // A view serves its readers meanwhile.
    const mayWait = age === 'due' && request.kind.blocking !== undefined;
    if (copy.visibility !== undefined && (age === 'expired' || mayWait))
      return readChanges(next, withoutWait(request), read, undefined);
    if (age === 'due' && copy.visibility !== undefined) reload(next, request, read);
    return readChanges(next, request, read, copy as ListCopy);
  };

  return {
    layer,
    restore: (request, storedMs, text) => {
      const read = listReadOf({ ...request, headers: withoutOwnMark(request.headers) });
      if (read === undefined) throw new Error(`no list is stored for ${splitTarget(request.target).path}`);
      const key = `stored ${read.key}`;
      const copy = copies.get(key);
      if (copy?.index === storedMs) return Promise.resolve({ items: copy.items, isKept: true });
      const pending =
        restoring.get(key) ??
        receive(text(), read).then((received) => keepWhole(read, received, storedMs, key));
      if (isLongRunning) restoring.set(key, pending);
      return pending.finally(() => restoring.delete(key));
    },
    stop: () => copies.dropIdle(0),
  };
}

/** Stands for a node, of which the health metrics need only the number. */
const COUNTED = {};

function listReadOf({ target, headers }: PoolRequest): ListRead | undefined {
  const group = splitTarget(target).path ?? '';
  const shape = shapeOf(group);
  if (shape === undefined) return undefined;
  const key = coalescingKey(withoutQuery(target, 'index', 'wait', 'stale', 'max_stale', 'leader'), headers);
  return { shape, key, group };
}

function shapeOf(path: string): Shape | undefined {
  if (path.startsWith('/v1/health/')) return path.startsWith('/v1/health/service/') ? 'service' : 'instances';
  if (path.startsWith('/v1/query/')) return 'results';
  if (path === CATALOG_DUMP_PATH) return 'dump';
  return path === '/v1/catalog/nodes' ? 'nodes' : undefined;
}

function hasInstances(shape: Shape): boolean {
  return shape !== 'dump' && shape !== 'nodes';
}

function charged<Item>(item: Item, charge: (bytes: number) => void): Item {
  charge(valueSize(item));
  return item;
}

function nodeHealthOf({ Node, PeerName, Services, Checks }: NodeHealth): NodeHealth {
  return {
    Node,
    PeerName,
    Services: Services.map(({ ID, Service, Tags, Meta }) => ({ ID, Service, Tags, Meta })),
    Checks: checkSummaries(Checks),
  };
}

/** `index` both selects the changes and blocks, so a read that must not wait for that index gets the shortest wait. */
function changesRequest(request: PoolRequest, base: ListCopy | undefined): PoolRequest {
  const isAsWanted = base?.visibility === undefined || request.kind.blocking?.seen === String(base.index);
  const sent = isAsWanted ? request : withoutWait(request);
  const target = isAsWanted
    ? sent.target
    : withQuery(withQuery(sent.target, 'index', `${base.index}`), 'wait', '1ms');
  return { ...sent, target: withQuery(target, 'changes', '') };
}

function withList(
  { status, headers }: { status: number; headers: HeaderList },
  list: ParsedList,
): BufferedResponse {
  return { status, headers, body: EMPTY, list };
}
