/** Parses a watch query into topics and their upstream reads. */

import { changedAt } from '../../../shared/catalog/changed-at.ts';
import { badRequest } from '../../../shared/errors.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import { isRecord } from '../../http/message.ts';
import { CLUSTER_PARTS, IMPORT_PARTS, parametersOf } from '../../http/scope.ts';
import { splitTarget } from '../../http/target.ts';

export type TopicKind = 'service' | 'health' | 'kv' | 'services';

export interface Topic {
  /** The name in events: `service:web`, `health:web`, `kv:app/` or `services`. */
  readonly name: string;
  readonly kind: TopicKind;
  /** The upstream read to watch. */
  readonly target: string;
}

/** One item of a topic. */
export interface Entry {
  /** Unique in its topic: `node/service ID`, a key, a service's name. */
  readonly key: string;
  /** The value in the HTTP API's format. */
  readonly json: string;
  /** See `changedAt`. */
  readonly changedAt: number;
}

/** An upstream response. */
export interface Update {
  readonly entries: readonly Entry[];
  /** Identifies the permissions under which the entries were read, if the agent reports them. */
  readonly visibility?: string;
  /** If set, the entries replace only these keys of the state at that index, and not the whole state. */
  readonly delta?: { readonly sinceIndex: number; readonly keys: readonly string[] };
}

const MAX_TOPICS = 100;
/** In characters. Bounds the topic names that feeds retain. */
const MAX_QUERY = 16_384;

/** Parameters forwarded for every topic. Service and instance lists accept more. */
const COMMON = [...parametersOf(CLUSTER_PARTS), 'stale', 'consistent', 'token'];
const SERVICES = [...COMMON, 'filter', 'node-meta', ...parametersOf(IMPORT_PARTS)];
const INSTANCES = [...SERVICES, 'tag'];

/**
 * @param query raw, without the question mark
 * @returns the topics, sorted and deduplicated
 * @throws ConsulError 400 if there are no topics, too many or an invalid one
 */
export function parseTopics(query: string): readonly Topic[] {
  if (query.length > MAX_QUERY) throw badRequest(`The query is longer than ${MAX_QUERY} characters.`);
  const parameters = new URLSearchParams(query);
  const topics = new Map<string, Topic>();
  const add = (topic: Topic) => {
    if (splitTarget(topic.target).path === undefined)
      throw badRequest(`${topic.name} can't be watched: paths must not contain //, . or .. segments.`);
    topics.set(topic.name, topic);
  };
  for (const name of parameters.getAll('service'))
    add(topicOf('service', named(name), `/v1/catalog/service/${encodeURIComponent(name)}`, parameters));
  for (const name of parameters.getAll('health'))
    add(topicOf('health', named(name), `/v1/health/service/${encodeURIComponent(name)}`, parameters));
  for (const prefix of parameters.getAll('kv')) {
    const segments = prefix.replace(/^\//, '').split('/');
    add(topicOf('kv', prefix, `/v1/kv/${segments.map(encodeURIComponent).join('/')}`, parameters));
  }
  if (parameters.has('services')) add(topicOf('services', undefined, '/v1/catalog/services', parameters));
  if (topics.size === 0)
    throw badRequest(
      'Specify at least one topic: service=NAME, health=NAME, kv=PREFIX (all repeatable) or services.',
    );
  if (topics.size > MAX_TOPICS)
    throw badRequest(`At most ${MAX_TOPICS} topics can be watched by one stream.`);
  return [...topics.values()].sort((a, b) => (a.name < b.name ? -1 : 1));
}

function named(name: string): string {
  if (name === '') throw badRequest('Missing service name');
  return name;
}

function topicOf(
  kind: TopicKind,
  name: string | undefined,
  path: string,
  parameters: URLSearchParams,
): Topic {
  const passed = kind === 'kv' ? COMMON : kind === 'services' ? SERVICES : INSTANCES;
  const pairs: string[] = [];
  for (const [key, value] of parameters)
    if (passed.includes(key)) pairs.push(value === '' ? key : `${key}=${encodeURIComponent(value)}`);
  if (kind === 'health' && isSet(parameters.get('passing'))) pairs.push('passing');
  if (kind === 'kv') pairs.push('recurse');
  const target = pairs.length === 0 ? path : `${path}?${pairs.join('&')}`;
  return { name: name === undefined ? kind : `${kind}:${name}`, kind, target };
}

/** A boolean parameter is true when present, unless its value is false. */
function isSet(value: string | null): boolean {
  return value !== null && !/^(?:0|f|false)$/i.test(value);
}

/** The topic's upstream read. Agents that do not know `changes` ignore it and send the whole list. */
export function upstreamTarget({ kind, target }: Topic): string {
  if (kind !== 'service' && kind !== 'health') return target;
  return `${target}${target.includes('?') ? '&' : '?'}changes`;
}

/** Parses a response, skipping malformed entries. Returns undefined if it is not JSON. */
export function updateOf(kind: TopicKind, body: Uint8Array): Update | undefined {
  let parsed: unknown;
  try {
    parsed = body.length === 0 ? [] : parseUint64Json(new TextDecoder().decode(body));
  } catch {
    return undefined;
  }
  if (!isRecord(parsed)) return { entries: entriesOf(kind, parsed) };
  if (kind === 'services')
    return { entries: Object.entries(parsed).map(([key, tags]) => rendered(key, tags)) };
  return listUpdate(entriesOf(kind, parsed.Nodes), parsed);
}

/** @param changes the other members of `InstanceChanges`, if the response has that form */
export function listUpdate(entries: readonly Entry[], changes: Record<string, unknown> | undefined): Update {
  if (changes === undefined) return { entries };
  const { Since, Visibility, Changed } = changes;
  const whole = { entries, visibility: String(Visibility) };
  if (typeof Since !== 'number' || Since === 0) return whole;
  return {
    ...whole,
    delta: { sinceIndex: Since, keys: entriesOf('service', Changed).map(({ key }) => key) },
  };
}

/** @returns undefined if the item is malformed */
export function entryOf(kind: TopicKind, value: unknown): Entry | undefined {
  const key = isRecord(value) ? keyOf(kind, value) : undefined;
  return key === undefined ? undefined : rendered(key, value);
}

function entriesOf(kind: TopicKind, list: unknown): Entry[] {
  return Array.isArray(list) ? list.flatMap((value: unknown) => entryOf(kind, value) ?? []) : [];
}

function rendered(key: string, value: unknown): Entry {
  return { key, json: renderJson(value, false), changedAt: changedAt(value) };
}

function keyOf(kind: TopicKind, value: Record<string, unknown>): string | undefined {
  if (kind === 'kv') return typeof value.Key === 'string' ? value.Key : undefined;
  if (kind === 'service') return `${String(value.Node)}/${String(value.ServiceID)}`;
  const { Node: node, Service: service } = value;
  return isRecord(node) && isRecord(service) ? `${String(node.Node)}/${String(service.ID)}` : undefined;
}
