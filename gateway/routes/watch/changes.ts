/** `GET /v1/watch`: streams changes as server-sent events, with one upstream blocking query per topic. */

import type { Clock, Random, Timer } from '../../../shared/env.ts';
import { badRequest } from '../../../shared/errors.ts';
import { EVENT_STREAM_HEADERS, KEEPALIVE_MS } from '../../../shared/http/held-requests.ts';
import { PREFETCH_MS } from '../../../shared/http/permission-epoch.ts';
import { credentialHash } from '../../cache/cache-key.ts';
import { inBatches } from '../../cache/coalesce.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import type { ListMemory } from '../../http/list-memory.ts';
import {
  EMPTY,
  type HeaderList,
  headerOf,
  textResponse,
  type UpstreamResponse,
  withoutHeaders,
} from '../../http/message.ts';
import {
  CLUSTER_PARTS,
  callerHeaders,
  partOf,
  scopeHeadersKey,
  scopeOf,
  scopePairs,
} from '../../http/scope.ts';
import { hashed } from '../../http/secrets.ts';
import { splitTarget, withoutQuery } from '../../http/target.ts';
import type { Dispatch } from '../../upstream/request.ts';
import { Feed } from './feed.ts';
import { openStream, type Position, type Stream } from './stream.ts';
import { parseTopics, type Topic } from './topics.ts';

export interface Changes {
  /** @throws ConsulError 400 if the query has no topic or the event ID is invalid */
  open(request: {
    readonly method: string;
    readonly target: string;
    readonly headers: HeaderList;
  }): Promise<UpstreamResponse>;
  size(): { readonly feeds: number; readonly streams: number; readonly bytes: number };
  /** Ends all streams. Clients can resume on another gateway with their last event ID. */
  stop(): void;
}

export interface ChangesOptions {
  readonly dispatch: Dispatch;
  /** Keeps a new stream from joining a feed that predates the caller's permission epoch. */
  readonly tokens: Pick<TokenValidator, 'since'>;
  /** Maximum watched topics. Each occupies one upstream blocking query. */
  readonly maxFeeds: number;
  /** Total size limit for the states and histories of small topics. */
  readonly maxBytes: number;
  /** Counts the large topics. */
  readonly memory: ListMemory;
  /** How long a topic is watched after its last stream closes, so that clients can resume. */
  readonly lingerMs: number;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * How long a feed may take to reach the client's index. After that, indexes are assumed to have been reset
 * and a snapshot is sent.
 */
const CATCH_UP_MS = 2000;
const PARTITION_HEADER: ReadonlySet<string> = new Set(['x-consul-partition']);

export function createChanges(options: ChangesOptions): Changes {
  const { clock } = options;
  const feeds = new Map<string, Feed>();
  const streams = new Set<Stream>();
  let keepaliveTimer: Timer | undefined;
  let isStopped = false;

  const bytes = () => [...feeds.values()].reduce((sum, { smallBytes }) => sum + smallBytes, 0);
  const isFull = () => feeds.size >= options.maxFeeds || bytes() > options.maxBytes;
  const dropIdle = (lingerMs: number): void => {
    const nowMs = clock.monotonicMs();
    for (const [key, feed] of feeds) {
      if (feed.users > 0 || nowMs - feed.idleSinceMs < lingerMs) continue;
      feeds.delete(key);
      feed.close();
    }
  };
  options.memory.onShortage(() => dropIdle(0));
  const tick = (): void => {
    dropIdle(bytes() > options.maxBytes ? 0 : options.lingerMs);
    inBatches([...streams], (stream) => stream.keepalive(), clock);
    keepaliveTimer = feeds.size === 0 ? undefined : clock.setTimer(KEEPALIVE_MS, tick);
  };
  /** @returns undefined when at capacity */
  const hold = (topic: Topic, headers: HeaderList, epoch: string): Feed | undefined => {
    const key = `${feedKey(topic, headers)}\n${epoch}`;
    let feed = feeds.get(key);
    if (feed === undefined || feed.isRefused) {
      if (isFull()) dropIdle(0);
      if (isFull()) return undefined;
      feed?.close();
      feed = new Feed(topic, headers, options);
      feeds.set(key, feed);
      keepaliveTimer ??= clock.setTimer(KEEPALIVE_MS, tick);
    }
    feed.users++;
    return feed;
  };
  const release = (held: readonly Feed[]): void => {
    for (const feed of held) {
      feed.users--;
      feed.idleSinceMs = clock.monotonicMs();
    }
    if (options.lingerMs === 0) dropIdle(0);
  };

  const open: Changes['open'] = async ({ method, target, headers }) => {
    if (method !== 'GET' && method !== 'HEAD') return notAllowed(method);
    const { query } = splitTarget(target);
    const topics = parseTopics(query);
    const seen = seenIndexes(query, headers, topics);
    const sinceMs = await options.tokens.since({ target, headers });
    const nowMs = clock.monotonicMs();
    // Outside an epoch, only streams that open at about the same time share a feed.
    const epoch =
      sinceMs !== undefined && sinceMs <= nowMs
        ? `since ${sinceMs}`
        : `at ${Math.floor(nowMs / PREFETCH_MS)}`;
    if (isStopped) return textResponse(503, 'The gateway is stopping.');
    const sent = callerHeaders(headers);
    const held = topics.flatMap((topic) => hold(topic, sent, epoch) ?? []);
    const refused = async (): Promise<UpstreamResponse | undefined> => {
      if (held.length < topics.length) return textResponse(503, TOO_MANY);
      const isKnown = ({ history, problem }: Feed) => history.seq > 0 || problem !== undefined;
      await Promise.all(held.map((feed) => feed.until(() => isKnown(feed), Number.POSITIVE_INFINITY)));
      return held.find(({ history, isRefused }) => history.seq === 0 || isRefused)?.problem;
    };
    const refusal = await refused();
    if (refusal !== undefined || method === 'HEAD') {
      release(held);
      return refusal ?? { status: 200, headers: EVENT_STREAM_HEADERS, body: EMPTY };
    }
    // The client's previous gateway may have been ahead.
    await Promise.all(
      held.map((feed, i) => feed.until(() => feed.history.index >= (seen[i] ?? 0), CATCH_UP_MS)),
    );
    const positions = held.map((feed, i) => startAt(feed, seen[i] ?? 0));
    const stream = openStream(idPrefix(topics, headers), positions, () => {
      streams.delete(stream);
      release(held);
    });
    streams.add(stream);
    return { status: 200, headers: EVENT_STREAM_HEADERS, body: stream.body };
  };

  return {
    open: async (request) => {
      const response = await open(request);
      if (response.status !== 400 || partOf('partition', '', request.headers) !== 'default') return response;
      // Agents without partitions refuse even this one, which is all that they have.
      return open({ ...request, headers: withoutHeaders(request.headers, PARTITION_HEADER) });
    },
    size: () => ({
      feeds: feeds.size,
      streams: streams.size,
      bytes: [...feeds.values()].reduce((sum, { history }) => sum + history.bytes, 0),
    }),
    stop: () => {
      isStopped = true;
      keepaliveTimer?.cancel();
      for (const stream of [...streams]) stream.end();
      for (const feed of feeds.values()) feed.close();
      feeds.clear();
    },
  };
}

const TOO_MANY =
  'The watch capacity of this gateway is exhausted. Raise GATEWAY_VIEW_BYTES (-view-bytes) or add gateways.';

function notAllowed(method: string): UpstreamResponse {
  const { headers, ...response } = textResponse(405, `method ${method} not allowed`);
  return { ...response, headers: [...headers, 'Allow', 'GET, HEAD'] };
}

/** Resumes at the index if it is still in the history, and otherwise starts with a snapshot. */
function startAt(feed: Feed, seenIndex: number): Position {
  const seq = seenIndex === 0 ? undefined : feed.history.seqOf(seenIndex);
  return { feed, seq, index: seq === undefined ? 0 : seenIndex };
}

/**
 * Parses the client's position in each topic from `Last-Event-ID` or `index`: either an event ID of a stream
 * with the same topics, or an `X-Consul-Index` that applies to all of them.
 */
function seenIndexes(query: string, headers: HeaderList, topics: readonly Topic[]): readonly number[] {
  const text = headerOf(headers, 'last-event-id') || new URLSearchParams(query).get('index') || '';
  if (text === '' || text === '0') return [];
  if (/^\d{1,15}$/.test(text)) return topics.map(() => Number(text));
  const [prefix, ...indexes] = text.split('.');
  if (
    prefix === undefined ||
    !/^[0-9a-f]{8}$/.test(prefix) ||
    !indexes.every((each) => /^\d{1,15}$/.test(each))
  )
    throw badRequest(
      'index (or Last-Event-ID) must be the id of an event of this stream, or an X-Consul-Index.',
    );
  // Ignore an ID from a stream with different topics.
  return prefix === idPrefix(topics, headers) ? indexes.map(Number) : [];
}

/** Unknown headers are left out, because a client could not resume if a proxy changes them with each request. */
function idPrefix(topics: readonly Topic[], headers: HeaderList): string {
  const reads = topics.map(({ name, target }) => `${name} ${withoutQuery(target, 'token')}`);
  return hashed([...reads, ...scopePairs(scopeOf('', headers), CLUSTER_PARTS)].join('\n')).slice(0, 8);
}

function feedKey({ name, target }: Topic, headers: HeaderList): string {
  const pairs = splitTarget(target).query.split('&');
  return [name, withoutQuery(target, 'token'), scopeHeadersKey(headers), credentialHash(pairs, headers)].join(
    '\n',
  );
}
