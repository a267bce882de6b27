/** Readers: each sends one read through one exit in one mode, as an application would. */

import { headerOf, isBuffered } from '../../../gateway/http/message.ts';
import { splitTarget } from '../../../gateway/http/target.ts';
import { parseTopics } from '../../../gateway/routes/watch/topics.ts';
import { pause } from '../../../shared/env.ts';
import { type Answer, dnsAnswer, dnsQuery, httpAnswer, streamAnswer } from './answers.ts';
import { buffered, type Deployment, GATEWAY } from './deployment.ts';
import type { Read } from './reads.ts';

export type Mode =
  | 'default'
  | 'consistent'
  | 'stale'
  | 'cached'
  | 'blocking'
  | 'blocking-stale'
  | 'streamed'
  | 'streamed-stale'
  | 'snapshot'
  | 'scrape'
  | 'dns';

/** A read with its caller. */
export interface Subject {
  readonly read: Read;
  readonly token: string;
  /** Repeated often enough to enter the caches that admit only frequent reads. */
  readonly isFrequent: boolean;
  readonly acceptsGzip: boolean;
}

export interface Reader {
  readonly subject: Subject;
  readonly via: string;
  readonly mode: Mode;
  /** Sends the read. A blocking query or stream returns what it has received so far. Never rejects. */
  observe(): Promise<Answer>;
}

/** The `max-age` of a `?cached` read that no blocking query can refresh. */
export const MAX_AGE_MS = 1000;
/** Longer than any bound, so that a timeout cannot hide a missed notification. */
const WAIT = '120s';
const RETRY_MS = 100;

export const isContinuous = (mode: Mode): boolean => /^(?:blocking|streamed)/.test(mode);

/** The exit, the mode and the read. */
export function describe({ mode, subject: { read }, via }: Reader): string {
  return `${via} ${mode} ${read.target}${read.kind === 'dns' ? ` ${read.type}` : ''}`;
}

/** Every exit and mode that the read's declaration allows. Blocking queries and streams run until `signal` aborts. */
export function readersOf(deployment: Deployment, subject: Subject, signal: AbortSignal): Reader[] {
  const { read, token } = subject;
  // An agent resolves names with its own token, which may read everything.
  const isForAgents = read.kind === 'api' || (read.kind === 'dns' && token === deployment.managementToken);
  return (isForAgents ? deployment.exits() : [GATEWAY]).flatMap((via) =>
    modesOf(read).map((mode) => {
      const observe = observerOf({ deployment, subject, via, mode, signal });
      return { subject, via, mode, observe: () => observe().catch(failure) };
    }),
  );
}

function modesOf(read: Read): Mode[] {
  if (read.kind === 'dns') return ['dns'];
  const { isEndless, query } = read.operation;
  if (read.kind === 'gateway') return isEndless ? ['streamed', 'streamed-stale', 'snapshot'] : ['scrape'];
  const modes: Mode[] = [
    'default',
    ...(['consistent', 'stale', 'cached'] as const).filter((name) => query.includes(name)),
  ];
  return query.includes('index') ? [...modes, 'blocking', 'blocking-stale'] : modes;
}

interface Route extends Omit<Reader, 'observe'> {
  readonly deployment: Deployment;
  readonly signal: AbortSignal;
}

function observerOf(route: Route): () => Promise<Answer> {
  const { deployment, mode, subject, via } = route;
  const { read } = subject;
  if (read.kind === 'dns') {
    const query = dnsQuery(read);
    if (via !== GATEWAY) return async () => dnsAnswer(await deployment.resolve(via, query));
    const target = `/dns-query?dns=${Buffer.from(query).toString('base64url')}`;
    return async () => dnsAnswer((await buffered(send(route, target))).body);
  }
  if (mode === 'snapshot')
    return () => {
      const closed = new AbortController();
      const brief = { ...route, signal: AbortSignal.any([closed.signal, route.signal]) };
      return continuously(brief, stream(brief, read.target))().finally(() => closed.abort());
    };
  const flag = ['consistent', 'stale', 'cached'].find((name) => mode.endsWith(name));
  const target = flag === undefined ? read.target : withParameter(read.target, flag);
  if (isContinuous(mode))
    return continuously(route, mode.startsWith('blocking') ? block(route, target) : stream(route, target));
  const needsMaxAge = mode === 'cached' && !read.operation.query.includes('index');
  const headers = needsMaxAge ? ['Cache-Control', `max-age=${MAX_AGE_MS / 1000}`] : [];
  return async () => httpAnswer(await buffered(send(route, target, headers)));
}

/** Runs until it fails, and reports each answer. */
type Session = (report: (answer: Answer) => void) => Promise<void>;

/** Starts the session at the first observation, and again whenever it ends. */
function continuously({ deployment, signal }: Route, session: Session): () => Promise<Answer> {
  const first = Promise.withResolvers<void>();
  let latest: Answer;
  let hasStarted = false;
  const report = (answer: Answer) => {
    latest = answer;
    first.resolve();
  };
  const run = async () => {
    while (!signal.aborted) {
      await session(report).catch((error: unknown) => report(failure(error)));
      await pause(deployment.clock, RETRY_MS, signal);
    }
  };
  return async () => {
    if (!hasStarted) void run();
    hasStarted = true;
    await first.promise;
    return latest;
  };
}

function block(route: Route, target: string): Session {
  return async (report) => {
    for (let index = 0; !route.signal.aborted;) {
      const response = await buffered(
        send(route, index === 0 ? target : withParameter(target, `index=${index}&wait=${WAIT}`)),
      );
      report(httpAnswer(response));
      const next = Number(headerOf(response.headers, 'x-consul-index') ?? 0);
      if (next <= index) return;
      index = next;
    }
  };
}

function stream(route: Route, target: string): Session {
  const topicCount = parseTopics(splitTarget(target).query).length;
  return async (report) => {
    const response = await send(route, target);
    if (response.status !== 200 || isBuffered(response))
      return report(httpAnswer(await buffered(Promise.resolve(response))));
    const topics = new Map<string, Map<string, unknown>>();
    const chunks = response.body.getReader();
    // The stream may already have failed.
    route.signal.addEventListener('abort', () => void chunks.cancel().catch(() => undefined));
    let text = '';
    for (let chunk = await chunks.read(); !chunk.done; chunk = await chunks.read()) {
      const events = (text + Buffer.from(chunk.value)).split('\n\n');
      text = events.pop() ?? '';
      for (const event of events) {
        const { entries, key, status, topic, value } = JSON.parse(/^data: (.*)$/m.exec(event)?.[1] ?? '{}');
        if (status !== undefined) return report({ text: `status ${status}` });
        if (topic === undefined) continue;
        if (entries !== undefined)
          topics.set(
            topic,
            new Map(entries.map((each: { key: string; value: unknown }) => [each.key, each.value])),
          );
        else if (value === undefined) topics.get(topic)?.delete(key);
        else topics.get(topic)?.set(key, value);
        if (topics.size === topicCount) report(streamAnswer(topics));
      }
    }
  };
}

function send({ deployment, signal, subject, via }: Route, target: string, extra: readonly string[] = []) {
  const headers = [
    'X-Consul-Token',
    subject.token,
    'Accept-Encoding',
    subject.acceptsGzip ? 'gzip' : 'identity',
    ...extra,
  ];
  return deployment.send(via, { method: 'GET', target, headers }, signal);
}

function withParameter(target: string, parameter: string): string {
  return `${target}${target.includes('?') ? '&' : '?'}${parameter}`;
}

function failure(error: unknown): Answer {
  return { text: String(error), isFailure: true };
}
