/** A typed HTTP API client for any runtime that has `fetch`. */

/// <reference lib="es2022" preserve="true" />

import { type Env, realEnv } from '../env.ts';
import { renderJson } from '../json.ts';
import type { ServiceRegistration, TxnOperation } from '../model/requests.ts';
import type { TxnAnswer } from '../model/txn.ts';
import type { EventEntry } from '../model/user-event.ts';
import { type AgentClient, createAgentClient } from './agent.ts';
import { type Calls, createCalls, pathSegment } from './calls.ts';
import { type Change, type ChangesOptions, changes, type Topics } from './changes.ts';
import {
  type CatalogClient,
  createCatalogClient,
  createHealthClient,
  type HealthClient,
} from './discovery.ts';
import { createKvClient, type KvClient } from './kv.ts';
import { acquireLock, elect, type Lock, type LockOptions } from './lock.ts';
import { type RegisterOptions, type Registration, register } from './registration.ts';
import { createServiceClients, type ServiceClient, type ServiceOptions } from './service.ts';
import { createSessionClient, type SessionClient } from './session.ts';
import {
  type Answer,
  createTransport,
  decodeJsonResponse,
  type ReadOptions,
  type WriteOptions,
} from './transport.ts';
import type { WatchOptions } from './watch.ts';

export type * from '../model/agent.ts';
export type {
  AutopilotConfiguration,
  AutopilotHealth,
  AutopilotServer as AutopilotServerHealth,
} from '../model/autopilot.ts';
export type {
  CheckStatus,
  DeregisterRequest,
  EMPTY_PROXY,
  FloatingFence,
  HealthCheck,
  HealthCheckDefinition as CheckDefinition,
  HealthCheckDefinition,
  HealthEntry,
  Node,
  NodeWithServiceList,
  NodeWithServices,
  RegisterRequest,
  Service,
  ServiceAddress,
  ServiceConnect,
  ServiceNode,
  ServiceProxy,
  Weights,
} from '../model/catalog.ts';
export type { Coordinate, DatacenterCoordinates, NodeCoordinate } from '../model/coordinate.ts';
export type { HistoryEntry, HistoryKind } from '../model/history.ts';
export type { KvEntry } from '../model/kv.ts';
export type { PreparedQuery, QueryExplanation, QueryResult } from '../model/prepared-query.ts';
export type * from '../model/requests.ts';
export type { Uint64 } from '../model/schema.ts';
export type { Session } from '../model/session.ts';
export type { TxnAnswer, TxnError, TxnResult } from '../model/txn.ts';
export type { EventEntry } from '../model/user-event.ts';
export type { AgentChecks, AgentClient, AgentServices } from './agent.ts';
export type { Change, ChangedEntry, ChangesOptions, Topics } from './changes.ts';
export type {
  CatalogClient,
  HealthClient,
  HealthSelection,
  InstanceSelection,
  Selection,
} from './discovery.ts';
export { type KvClient, type PutOptions, valueBytes, valueText } from './kv.ts';
export type { Lock, LockOptions } from './lock.ts';
export type { HealthStatus, RegisterOptions, Registration } from './registration.ts';
export type { ServiceClient, ServiceInstance, ServiceOptions } from './service.ts';
export type { SessionClient } from './session.ts';
export { type Answer, type Query, type ReadOptions, RequestError, type WriteOptions } from './transport.ts';
export type { WatchOptions } from './watch.ts';

/** The response to creating a session or a prepared query. */
export interface CreatedId {
  ID: string;
}

export interface ClientOptions {
  /** Base URL of an agent or gateway. Default: `http://127.0.0.1:8500`. */
  readonly address?: string;
  readonly token?: string;
  /** Default: the agent's datacenter. */
  readonly datacenter?: string;
  /** Request timeout, excluding the wait time of a blocking query. Default: 30 s. */
  readonly timeoutMs?: number;
  /**
   * A custom `fetch`, for example to configure connections, certificates or a proxy. Default: the global
   * `fetch`.
   */
  readonly fetch?: typeof fetch;
  /** The clock and random source. Default: the system's. */
  readonly env?: Env;
}

export interface EventFilters extends WriteOptions {
  /** Regular expressions that select the recipients. `tag` requires `service`. */
  readonly node?: string;
  readonly service?: string;
  readonly tag?: string;
}

export interface EventClient {
  fire(name: string, payload?: string | Uint8Array, filters?: EventFilters): Promise<EventEntry>;
  /** The events that the agent has received, oldest first. */
  list(name?: string, options?: ReadOptions): Promise<EventEntry[]>;
}

export interface Client {
  readonly agent: AgentClient;
  readonly catalog: CatalogClient;
  readonly health: HealthClient;
  readonly kv: KvClient;
  readonly session: SessionClient;
  readonly event: EventClient;
  /**
   * Registers an instance and keeps it healthy until it is closed. Resolves once it is passing.
   *
   * @throws TypeError if the service has no `Address` and would inherit another machine's through a gateway
   */
  register(service: ServiceRegistration, options?: RegisterOptions): Promise<Registration>;
  /** Waits for the lock on a key. `consul lock PREFIX` uses the key `PREFIX/.lock`. */
  lock(key: string, options?: LockOptions): Promise<Lock>;
  /** Yields a lock each time this process becomes the leader, until the loop is left or `signal` aborts. */
  elect(key: string, options?: LockOptions): AsyncGenerator<Lock, void, void>;
  /** Balances HTTP requests over the healthy instances of a service. */
  service(name: string, options?: ServiceOptions): ServiceClient;
  /** Runs an atomic transaction. If the result has `Errors`, no operation was applied. */
  txn(operations: readonly TxnOperation[], options?: WriteOptions): Promise<TxnAnswer>;
  /** Reads any endpoint and returns the result with its index. */
  read: Calls['read'];
  /** Watches any endpoint that supports blocking queries. */
  watch<T>(path: string, options?: WatchOptions): AsyncGenerator<Answer<T>, void, void>;
  /** Streams the changes of several topics, including deletions, over one connection. Requires a gateway. */
  changes(topics: Topics, options?: ChangesOptions): AsyncGenerator<Change, void, void>;
}

const DEFAULT_ADDRESS = 'http://127.0.0.1:8500';
const DEFAULT_TIMEOUT_MS = 30_000;

/**
 * Creates a client without sending a request.
 *
 * @throws TypeError if `address` is not an HTTP URL
 */
export function createClient(options: ClientOptions = {}): Client {
  const { env = realEnv, token, datacenter, timeoutMs = DEFAULT_TIMEOUT_MS } = options;
  const address = baseOf(options.address ?? DEFAULT_ADDRESS);
  const transport = createTransport({
    address,
    token,
    datacenter,
    timeoutMs,
    fetch: options.fetch ?? ((input, init) => globalThis.fetch(input, init)),
    clock: env.clock,
  });
  const calls = createCalls(transport, env);
  return {
    agent: createAgentClient(calls),
    catalog: createCatalogClient(calls),
    health: createHealthClient(calls),
    kv: createKvClient(calls),
    session: createSessionClient(calls),
    event: createEventClient(calls),
    register: (service, settings) => register(calls, address, service, settings),
    lock: (key, settings) => acquireLock(calls, key, settings),
    elect: (key, settings) => elect(calls, key, settings),
    service: createServiceClients(calls),
    txn: async (operations, write = {}) => {
      const body = renderJson(operations, false);
      const input = { method: 'PUT', path: '/v1/txn', body, options: write, accept: [409] } as const;
      return decodeJsonResponse<TxnAnswer>(await calls.send(input)).value;
    },
    read: calls.read,
    watch: (path, watching) => calls.watch(path, {}, watching),
    changes: (topics, following) => changes(calls, topics, following),
  };
}

function createEventClient(calls: Calls): EventClient {
  return {
    fire: async (name, payload, { node, service, tag, ...options } = {}) => {
      const path = `/v1/event/fire/${pathSegment(name)}`;
      const query = { node, service, tag };
      return decodeJsonResponse<EventEntry>(
        await calls.send({ method: 'PUT', path, query, body: payload, options }),
      ).value;
    },
    list: async (name, options) =>
      (await calls.read<EventEntry[]>('/v1/event/list', { name }, options)).value,
  };
}

function baseOf(address: string): string {
  const { protocol, href } = new URL(address);
  if (protocol !== 'http:' && protocol !== 'https:')
    throw new TypeError(`the address must begin with http:// or https://, not ${address}`);
  return href.replace(/\/+$/, '');
}
