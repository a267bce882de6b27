/** The request and result format of each watch type. */

import { posix } from 'node:path';
import type { Query } from '../../../../shared/client/transport.ts';
import { parseBool } from '../../../../shared/formats/parse-bool.ts';
import { UNSET_DEFINITION } from '../../../../shared/model/catalog.ts';

/** The type-specific parameters and the common filter. */
export interface WatchParameters {
  readonly key: string;
  readonly name: string;
  /** A boolean in Go's `ParseBool` syntax. */
  readonly passingonly: string;
  readonly prefix: string;
  readonly service: string;
  readonly state: string;
  readonly tag: readonly string[];
  readonly filter: string;
}

export interface WatchPlan {
  readonly type: string;
  readonly path: string;
  readonly query?: Query;
  /** Converts the response body (undefined after a 404) to the watch result. */
  readonly result: (body: unknown) => unknown;
  /** Set for events, where a lower index does not indicate a state reset. */
  readonly hasUnorderedIndex?: true;
}

type Parameter = Exclude<keyof WatchParameters, 'filter'>;
type PlanMaker = (parameters: WatchParameters) => Omit<WatchPlan, 'type'>;

const asIs = (body: unknown) => body ?? null;

const TYPES: Readonly<Record<string, readonly [takes: readonly Parameter[], plan: PlanMaker]>> = {
  key: [
    ['key'],
    ({ key }) => ({
      path: `/v1/kv/${encodeURIComponent(required(cleanKey(key), 'key'))}`,
      result: (body) => listOf(KEY_VALUE, body)?.[0] ?? null,
    }),
  ],
  keyprefix: [
    ['prefix'],
    ({ prefix }) => ({
      path: `/v1/kv/${encodeURIComponent(cleanKey(required(prefix, 'prefix')))}`,
      query: { recurse: true },
      result: (body) => listOf(KEY_VALUE, body),
    }),
  ],
  services: [[], () => ({ path: '/v1/catalog/services', result: asIs })],
  nodes: [[], () => ({ path: '/v1/catalog/nodes', result: asIs })],
  service: [
    ['service', 'tag', 'passingonly'],
    ({ passingonly, service, tag }) => ({
      path: `/v1/health/service/${encodeURIComponent(required(service, 'service'))}`,
      query: { tag, passing: isPassingOnly(passingonly) && '1' },
      result: (body) => listOf(HEALTH_ENTRY, body),
    }),
  ],
  checks: [['service', 'state'], checksPlan],
  event: [['name'], eventPlan],
};

/** Service mesh watch types, which Consul rejects with a specific message. */
export const MESH_TYPES: ReadonlySet<string> = new Set(['connect_roots', 'connect_leaf', 'agent_service']);

/** @throws Error with a user-facing message */
export function watchPlan(type: string, parameters: WatchParameters): WatchPlan {
  if (MESH_TYPES.has(type)) throw new Error(`Type ${type} is not supported in the CLI tool`);
  const [takes, makePlan] = (Object.hasOwn(TYPES, type) ? TYPES[type] : undefined) ?? [];
  if (takes === undefined || makePlan === undefined) throw new Error(`Unsupported watch type: ${type}`);
  const plan = makePlan(parameters);
  const { filter, ...others } = parameters;
  const extra = Object.entries(others).filter(
    ([name, value]) => value.length > 0 && !takes.includes(name as Parameter),
  );
  if (extra.length > 0) throw new Error(`Invalid parameters: [${extra.map(([name]) => name).join(' ')}]`);
  return { ...plan, type, query: { ...plan.query, filter } };
}

function required(value: string, what: string): string {
  if (value === '') throw new Error(`Must specify a single ${what} to watch`);
  return value;
}

/** Removes leading and repeated slashes and dot segments, which the agent would answer with a redirect. */
function cleanKey(key: string): string {
  return posix.normalize(`/${key}`).slice(1);
}

function checksPlan({ service, state }: WatchParameters): Omit<WatchPlan, 'type'> {
  if (service !== '' && state !== '') throw new Error('Cannot specify service and state');
  const path =
    service === ''
      ? `/v1/health/state/${encodeURIComponent(state || 'any')}`
      : `/v1/health/checks/${encodeURIComponent(service)}`;
  return { path, result: (body) => listOf(CHECK, body) };
}

/** Reports only events newer than the previous result. */
function eventPlan({ name }: WatchParameters): Omit<WatchPlan, 'type'> {
  let newestShown: string | undefined;
  return {
    path: '/v1/event/list',
    query: { name },
    hasUnorderedIndex: true,
    result(body) {
      const events = Array.isArray(body) ? (body as { ID: string }[]) : [];
      const shown = events.findLastIndex((event) => event.ID === newestShown);
      newestShown = events.at(-1)?.ID ?? newestShown;
      return events.slice(shown + 1);
    },
  };
}

function isPassingOnly(text: string): boolean {
  const parsed = parseBool(text || 'false');
  if (parsed !== undefined) return parsed;
  throw new Error(
    `Failed to parse passingonly flag: strconv.ParseBool: parsing ${JSON.stringify(text)}: invalid syntax`,
  );
}

/**
 * An output template with zero values. Consul's client decodes and re-encodes the response, which restores
 * omitted keys and reorders them. Handlers rely on that format.
 */
type OutputTemplate = Readonly<Record<string, unknown>>;

const KEY_VALUE: OutputTemplate = {
  Key: '',
  CreateIndex: 0,
  ModifyIndex: 0,
  LockIndex: 0,
  Flags: 0,
  Value: null,
  Session: '',
};
const CHECK: OutputTemplate = {
  Node: '',
  CheckID: '',
  Name: '',
  Status: '',
  Notes: '',
  Output: '',
  ServiceID: '',
  ServiceName: '',
  ServiceTags: null,
  Type: '',
  ExposedPort: 0,
  Definition: UNSET_DEFINITION,
  CreateIndex: 0,
  ModifyIndex: 0,
};
/** A list holds the template of its items. Keys that remain undefined are omitted. */
const HEALTH_ENTRY: OutputTemplate = {
  Node: null,
  Service: {
    Kind: undefined,
    ID: '',
    Service: '',
    Tags: null,
    Meta: null,
    Port: 0,
    Address: '',
    TaggedAddresses: undefined,
    Weights: null,
    EnableTagOverride: false,
    CreateIndex: 0,
    ModifyIndex: 0,
    Proxy: null,
    Connect: null,
  },
  Checks: [CHECK],
};

function listOf(form: OutputTemplate, body: unknown): unknown[] | null {
  return Array.isArray(body) ? body.map((item) => applyTemplate(form, item)) : null;
}

function applyTemplate(form: OutputTemplate, given: OutputTemplate = {}): OutputTemplate {
  const fields = Object.entries(form).map(([name, zero]) => {
    // `Proxy.Mode` is the only string that is omitted when empty.
    const value = name === 'Proxy' ? withoutEmptyMode(given[name]) : given[name];
    if (Array.isArray(zero)) return [name, listOf(zero[0], value) ?? []];
    const isObject = typeof zero === 'object' && zero !== null;
    return [
      name,
      isObject ? applyTemplate(zero as OutputTemplate, value as OutputTemplate) : (value ?? zero),
    ];
  });
  return Object.fromEntries(fields);
}

function withoutEmptyMode(proxy: unknown): unknown {
  if (typeof proxy !== 'object' || proxy === null || !('Mode' in proxy) || proxy.Mode !== '') return proxy;
  const { Mode: _, ...others } = proxy;
  return others;
}
