/** Fakes for the dependencies of the HTTP routes, and a test server that uses them. */

import { request as httpRequest, type IncomingHttpHeaders } from 'node:http';
import { noPathToDatacenter, notFound, refused } from '../../../shared/errors.ts';
import { isEmptyJson, renderJson } from '../../../shared/formats/json.ts';
import { silentLogger } from '../../../shared/log.ts';
import type { AgentSelf } from '../../../shared/model/agent.ts';
import {
  BLANK_CHECK,
  BLANK_SERVICE,
  type CheckStatus,
  type HealthCheck,
  NO_INDEXES,
  type Service,
} from '../../../shared/model/catalog.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../shared/model/definitions.ts';
import type { NewUserEvent, UserEvent } from '../../../shared/model/user-event.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { AgentTokens } from '../../acl/agent-tokens.ts';
import { ALLOW_ALL_RESOLVER } from '../../acl/caller-resolver.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import type { Backend, CallOptions, JsonReply, ReadMeta, ReadOptions, ReadReply } from '../../rpc/backend.ts';
import {
  type AnyEndpoint,
  checkArguments,
  type ReadEndpoint,
  type WriteEndpoint,
} from '../../rpc/endpoint.ts';
import type { KeyringArgs, KeyringResult } from '../../rpc/endpoints.ts';
import type { SavedSnapshot, SnapshotOptions } from '../../rpc/snapshots.ts';
import type { AgentApi, AgentCaller, PreviousRelease } from '../agent-api.ts';
import { startHttpServer } from '../http-server.ts';
import type { HttpConfig, HttpDependencies, HttpServer, HttpServerOptions } from '../options.ts';

export interface BackendCall {
  readonly endpoint: string;
  readonly args: unknown;
  readonly options: CallOptions | ReadOptions;
}

type EndpointStub = (args: never, options: ReadOptions) => unknown;

/** Responds from a table of stubs keyed by endpoint name, and records every call. */
export class FakeBackend implements Backend {
  readonly calls: BackendCall[] = [];
  readonly stubs = new Map<string, EndpointStub>();
  meta: ReadMeta = { index: 7, knownLeader: true, lastContactMs: 0 };
  /** The cache validity conditions of JSON replies. Undefined makes them uncacheable. */

  /** Stubs an endpoint with a function that may throw or return a promise. */
  stub(endpoint: string, answer: EndpointStub): void {
    this.stubs.set(endpoint, answer);
  }

  lastCall(): BackendCall {
    const call = this.calls.at(-1);
    if (call === undefined) throw new Error('nothing was called');
    return call;
  }

  async read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions,
  ): Promise<ReadReply<Result>> {
    return { meta: this.meta, value: (await this.#run(endpoint, args, options)) as Result };
  }

  async readJson<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions & { readonly pretty: boolean },
  ): Promise<JsonReply> {
    const value = await this.#run(endpoint, args, options);
    const body = Buffer.from(renderJson(value, options.pretty));
    return { meta: this.meta, body, isEmpty: isEmptyJson(value) };
  }

  readLocal(): undefined {
    return undefined;
  }

  async write<Args, Result>(
    endpoint: WriteEndpoint<Args, Result>,
    args: Args,
    options: CallOptions,
  ): Promise<Result> {
    return (await this.#run(endpoint, args, options)) as Result;
  }

  #run(endpoint: Pick<AnyEndpoint, 'args' | 'name'>, args: unknown, options: CallOptions): unknown {
    checkArguments(endpoint, args);
    const { name } = endpoint;
    this.calls.push({ endpoint: name, args, options });
    const answer = this.stubs.get(name);
    if (answer === undefined) throw new Error(`no scripted reply for ${name}`);
    return answer(args as never, options as ReadOptions);
  }
}

/** A minimal in-memory agent. Calls that store nothing are recorded in `journal`. */
export class FakeAgent implements AgentApi {
  readonly reclaimOrphans = async (): Promise<void> => {};
  readonly journal: string[] = [];
  readonly serviceTable = new Map<string, Service>();
  readonly checkTable = new Map<string, HealthCheck>();
  readonly definitions: (ServiceDefinition | CheckDefinition)[] = [];
  readonly #watchers = new Map<string, Set<() => void>>();

  self(): AgentSelf {
    return {
      Config: {
        Datacenter: 'dc1',
        PrimaryDatacenter: 'dc1',
        NodeName: 'n1',
        NodeID: '7a1e5c3b-90d2-4c55-8a6f-3d2b1c0e9f88',
        Revision: 'abc',
        Server: true,
        Version: '1.16.4',
        BuildDate: '1970-01-01T00:00:01Z',
      },
      DebugConfig: { Zed: 1, Alpha: { b: 1, a: 2 } },
      Coord: null,
      Member: MEMBER,
      Stats: { raft: { term: '2', applied_index: '1' }, agent: { checks: '0' } },
      Meta: { 'consul-network-segment': '' },
    };
  }

  lanMembers() {
    return [];
  }

  members(wan: boolean) {
    return wan ? [{ ...MEMBER, Name: 'n1.dc1' }] : [MEMBER];
  }

  async pool() {
    return [
      {
        node: 'n1',
        id: 'x',
        role: 'server',
        status: 'alive',
        isSuspect: false,
        version: '0.1.0',
        httpAddress: '',
        httpsAddress: '',
        isLeader: true,
      } as const,
    ];
  }

  async join(address: string, wan: boolean): Promise<void> {
    this.journal.push(`join ${address} ${wan}`);
  }

  async leave(): Promise<void> {
    this.journal.push('leave');
  }

  async forceLeave(node: string, prune: boolean, wan: boolean): Promise<void> {
    if (node === 'none') throw refused(`agent: No node found with name '${node}'`);
    this.journal.push(`force-leave ${node} ${prune} ${wan}`);
  }

  async reload(): Promise<readonly string[]> {
    this.journal.push('reload');
    return [];
  }

  services() {
    return this.serviceTable;
  }

  checks() {
    return this.checkTable;
  }

  onServiceChange(serviceId: string, changed: () => void): () => void {
    const watchers = this.#watchers.get(serviceId) ?? new Set();
    this.#watchers.set(serviceId, watchers.add(changed));
    return () => watchers.delete(changed);
  }

  watcherCount(serviceId: string): number {
    return this.#watchers.get(serviceId)?.size ?? 0;
  }

  /** Sets a local service, or removes it if undefined, and notifies its watchers. */
  setService(id: string, service: Service | undefined): void {
    if (service === undefined) this.serviceTable.delete(id);
    else this.serviceTable.set(id, service);
    const watchers = [...(this.#watchers.get(id) ?? [])];
    this.#watchers.delete(id);
    for (const changed of watchers) changed();
  }

  ownDefinition(): undefined {
    return undefined;
  }

  sharingInstance(): undefined {
    return undefined;
  }

  recentCallers(): string[] {
    return [];
  }

  predecessors(): string[] {
    return [];
  }

  isFloating(): boolean {
    return false;
  }

  async registerService(
    _caller: AgentCaller,
    definition: ServiceDefinition,
    options: { readonly replaceExistingChecks: boolean },
  ): Promise<void> {
    this.definitions.push(definition);
    this.journal.push(`register ${definition.Name} ${options.replaceExistingChecks}`);
  }

  async patchService(_caller: AgentCaller, { id }: { readonly id: string }): Promise<void> {
    this.journal.push(`patch ${id}`);
  }

  address(): string {
    return '127.0.0.1';
  }

  async deregisterService(
    _caller: AgentCaller,
    serviceId: string,
    options: { readonly isFloating: boolean },
  ): Promise<void> {
    this.journal.push(`deregister ${serviceId}${options.isFloating ? ' floating' : ''}`);
  }

  async registerCheck(_caller: AgentCaller, definition: CheckDefinition): Promise<void> {
    this.definitions.push(definition);
  }

  async deregisterCheck(_caller: AgentCaller, checkId: string): Promise<void> {
    this.journal.push(`deregister check ${checkId}`);
  }

  relayTtl = this.updateTtl;
  clusterLevel = () => SUPPORTED_LEVEL;
  placementChanged = async (): Promise<void> => {};
  awaitPlacement = () => undefined;
  awaitSync = async (): Promise<void> => {};
  previousRelease: PreviousRelease = {
    isItsGateway: () => false,
    refuseClaim: () => undefined,
    register: () => Promise.reject(new Error('not scripted')),
    addCheck: () => Promise.reject(new Error('not scripted')),
    patch: () => Promise.reject(new Error('not scripted')),
    list: (_request, render) => render(),
  };
  isIsolated = () => false;
  reportGateway = () => {};
  relayRecheck = async (_caller: AgentCaller, serviceId: string) => this.recheck(serviceId);

  recheck(serviceId: string, hold?: string): void {
    this.journal.push(`recheck ${serviceId} ${hold ?? ''}`.trimEnd());
  }

  async updateTtl(_caller: AgentCaller, checkId: string, status: CheckStatus, output: string): Promise<void> {
    if (checkId !== 'ttl') throw refused(`CheckID ${JSON.stringify(checkId)} does not have associated TTL`);
    this.journal.push(`${status} ${output}`);
  }

  readonly eventList: UserEvent[] = [];
  #eventWaiters = new Set<() => void>();

  async fireEvent(event: NewUserEvent): Promise<UserEvent> {
    const id = `a0000000-0000-0000-0000-${String(this.eventList.length).padStart(12, '0')}`;
    const fired = { ...event, id, version: 1, lTime: BigInt(this.eventList.length + 1) };
    this.eventList.push(fired);
    const woken = this.#eventWaiters;
    this.#eventWaiters = new Set();
    for (const arrived of woken) arrived();
    return { ...fired, lTime: 0n };
  }

  events() {
    return this.eventList;
  }

  onEvent(arrived: () => void): () => void {
    this.#eventWaiters.add(arrived);
    return () => this.#eventWaiters.delete(arrived);
  }

  get eventWaiterCount(): number {
    return this.#eventWaiters.size;
  }

  /** Returned by `saveSnapshot` and overwritten by `restoreSnapshot`. */
  archive: Buffer = Buffer.alloc(0);
  /** Thrown midway through a save, or at the start of a restore. */
  snapshotFailure: Error | undefined;

  async saveSnapshot(options: SnapshotOptions): Promise<SavedSnapshot> {
    if (options.datacenter === 'nope') throw noPathToDatacenter();
    this.journal.push(`save ${options.isStale}`);
    const { archive, snapshotFailure } = this;
    async function* pieces(): AsyncGenerator<Uint8Array> {
      yield archive.subarray(0, archive.length / 2);
      if (snapshotFailure !== undefined) throw snapshotFailure;
      yield archive.subarray(archive.length / 2);
    }
    return { meta: { index: 7, knownLeader: true, lastContactMs: 3 }, archive: pieces() };
  }

  async restoreSnapshot(_options: SnapshotOptions, archive: AsyncIterable<Uint8Array>): Promise<string[]> {
    if (this.snapshotFailure !== undefined) throw this.snapshotFailure;
    const parts: Uint8Array[] = [];
    for await (const part of archive) parts.push(part);
    this.archive = Buffer.concat(parts);
    return [];
  }

  async keyring(args: KeyringArgs, isLocalOnly: boolean): Promise<readonly KeyringResult[]> {
    this.journal.push(`keyring ${args.operation} ${args.key} ${args.relayFactor} ${isLocalOnly}`);
    const Keys = { 'b==': 1, 'a==': 2 };
    const answer = {
      WAN: false,
      Datacenter: 'dc1',
      Messages: {},
      Keys,
      PrimaryKeys: {},
      NumNodes: 2,
      Error: '',
    };
    return [answer];
  }

  prometheus: string | undefined;

  prometheusMetrics(): string | undefined {
    return this.prometheus;
  }

  async setNodeMaintenance(_caller: AgentCaller, enable: boolean, reason: string): Promise<string[]> {
    this.journal.push(`node maintenance ${enable} ${reason}`);
    return [];
  }

  async setServiceMaintenance(
    _caller: AgentCaller,
    serviceId: string,
    enable: boolean,
    reason: string,
  ): Promise<string[]> {
    if (!this.serviceTable.has(serviceId)) throw notFound(`Unknown service ID ${JSON.stringify(serviceId)}`);
    this.journal.push(`service maintenance ${serviceId} ${enable} ${reason}`);
    return [];
  }

  monitor: AgentApi['monitor'] = (level, receive) => {
    receive({ timeMs: 0, level, name: 'agent', message: 'hello', fields: {} });
    this.journal.push('monitor');
    return () => this.journal.push('monitor ended');
  };

  metrics() {
    return { Timestamp: '', Gauges: [], Points: [], Counters: [], Samples: [] };
  }

  onMetrics(finished: () => void): () => void {
    queueMicrotask(finished);
    return () => undefined;
  }

  async host() {
    return { Memory: {}, CPU: [], Host: {}, Disk: {}, CollectionTime: 0, Errors: null };
  }
}

const MEMBER = {
  Name: 'n1',
  Addr: '127.0.0.1',
  Port: 8301,
  Tags: { role: 'consul', dc: 'dc1' },
  Status: 1,
  ProtocolMin: 1,
  ProtocolMax: 5,
  ProtocolCur: 2,
  DelegateMin: 2,
  DelegateMax: 5,
  DelegateCur: 4,
};

export function localService(id: string, changes: Partial<Service> = {}): Service {
  return {
    ...BLANK_SERVICE,
    ...NO_INDEXES,
    ID: id,
    Service: id,
    ...changes,
  };
}

export function localCheck(id: string, changes: Partial<HealthCheck> = {}): HealthCheck {
  return {
    ...BLANK_CHECK,
    ...NO_INDEXES,
    Node: 'n1',
    CheckID: id,
    Name: id,
    Status: 'passing',
    Type: 'ttl',
    ...changes,
  };
}

/** Dependencies for an agent with ACLs disabled. */
export const NO_ACCESS_CONTROL = {
  callers: ALLOW_ALL_RESOLVER,
  tokens: new AgentTokens(DEFAULT_CONFIG.acl.tokens),
};

export const DEFAULT_HTTP_CONFIG: HttpConfig = {
  ...DEFAULT_CONFIG,
  nodeName: '',
  isTracing: false,
};

export interface TestServer {
  readonly server: HttpServer;
  readonly url: string;
  readonly backend: FakeBackend;
  readonly agent: FakeAgent;
  readonly env: ReturnType<typeof simulatedEnv>;
}

/** Listener options. The default port 0 picks a free port, and `tls` enables HTTPS. */
interface TestListenerOptions extends Pick<HttpServerOptions, 'tls'> {
  readonly port?: number;
}

/** Starts a loopback server with a simulated clock. */
export async function startTestServer(
  config: Partial<HttpConfig> = {},
  overrides: Partial<HttpDependencies> = {},
  { port = 0, ...listener }: TestListenerOptions = {},
): Promise<TestServer> {
  const backend = new FakeBackend();
  const agent = new FakeAgent();
  const env = simulatedEnv(1);
  const server = await startHttpServer({
    listen: [{ host: '127.0.0.1', port, isSecure: listener.tls !== undefined }],
    ...listener,
    dependencies: {
      backend,
      agent,
      env,
      log: silentLogger,
      ...NO_ACCESS_CONTROL,
      ...overrides,
    },
    config: { ...DEFAULT_HTTP_CONFIG, nodeName: 'n1', ...config },
  });
  return { server, url: server.addresses[0]?.url ?? '', backend, agent, env };
}

export interface TestResponse {
  readonly status: number;
  /** Names in lower case. */
  readonly headers: IncomingHttpHeaders;
  readonly bytes: Buffer;
  readonly text: string;
}

export interface TestRequest {
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent with Content-Length, or chunked if it is a list. */
  readonly body?: string | Uint8Array | readonly string[];
  /** Aborts the request. */
  readonly signal?: AbortSignal;
}

/** Sends one request on a new connection, without normalizing the path. */
export function send(
  server: TestServer,
  method: string,
  path: string,
  request: TestRequest = {},
): Promise<TestResponse> {
  const { hostname, port } = new URL(server.url);
  return new Promise((resolve, reject) => {
    const { body } = request;
    const isWhole = typeof body === 'string' || body instanceof Uint8Array;
    const length: Record<string, string> = isWhole ? { 'Content-Length': `${Buffer.byteLength(body)}` } : {};
    const outgoing = httpRequest({
      host: hostname,
      port,
      method,
      path,
      agent: false,
      headers: { ...length, ...request.headers },
      ...(request.signal && { signal: request.signal }),
    });
    outgoing.on('error', reject);
    outgoing.on('response', (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', reject);
      response.on('end', () => {
        const bytes = Buffer.concat(chunks);
        const { headers, statusCode = 0 } = response;
        resolve({ status: statusCode, headers, bytes, text: bytes.toString('utf8') });
      });
    });
    const pieces = body === undefined ? [] : isWhole ? [body] : body;
    for (const piece of pieces) outgoing.write(piece);
    outgoing.end();
  });
}
