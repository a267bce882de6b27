/** Fake agents for tests: HTTP servers that implement part of Consul's API on shared state. */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import { WRITE_SESSION_PATH } from '../../shared/http/request-id.ts';
import { AGENT_HEADER, agentKey, DIRECTION_STATUS, VIRTUAL_HEADER } from '../../shared/http/virtual-agent.ts';
import { MEMBER_REPORT_PATH } from '../../shared/model/member-report.ts';
import { stallTolerantEnv } from '../../shared/testing/stall-tolerant-env.ts';
import { UPGRADE_PATH } from '../../shared/wire/http.ts';
import { FIRST_RELEASE, SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import { LEADER_PROBE_TARGET } from '../upstream/leader-contact.ts';
import { PROBE_TARGET } from '../upstream/outage.ts';
import { PING } from '../upstream/transport.ts';
import { type FakeNode, serveAgent } from './fake-agent.ts';
import { FakeCluster, type FakeReply } from './fake-cluster.ts';
import { serveVirtualAgent } from './fake-leader.ts';

/**
 * A per-process loopback address on Linux. On a shared address, another test process could reuse a killed
 * agent's port and respond in its place.
 */
const { pid, platform } = process;
const HOST = platform === 'linux' ? `127.${1 + (pid >> 16)}.${(pid >> 8) & 255}.${pid & 255}` : '127.0.0.1';

/** Requests that a client agent handles without servers. */
const LOCAL = /^\/v1\/(agent\/|internal\/(proconsul\/mux|acl\/authorize))/;

/** Intercepts a request. Returns true if it handled the request. */
export type Override = (node: FakeNode, request: IncomingMessage, response: ServerResponse) => boolean;

export class FakePool {
  /** Shared with the gateway in front of it. */
  readonly env = stallTolerantEnv();
  readonly cluster = new FakeCluster(this.env.clock);
  readonly nodes: FakeNode[] = [];
  /** The bodies of the gateway's periodic reports. Like its polls, they are not among a node's requests. */
  readonly reports: string[] = [];
  override: Override = () => false;
  /** False simulates Consul, which has no pool endpoint. */
  hasPoolRoute = true;
  /** True simulates agents that cannot resolve the gateway's token. */
  hidesPool = false;
  /** Maps floating service IDs to nodes. */
  readonly placements = new Map<string, string>();
  /** Whether the agents support write sessions. */
  hasWriteSessions = false;
  /** Maps secrets to token JSON. Undefined disables ACLs. */
  tokens: Map<string, string> | undefined;
  readonly #servers = new Map<FakeNode, Server>();

  /** Starts the named agents; the first server leads. */
  static async start(servers: readonly string[], clients: readonly string[] = []): Promise<FakePool> {
    const pool = new FakePool();
    for (const name of servers) await pool.add(name, 'server');
    for (const name of clients) await pool.add(name, 'client');
    pool.cluster.leader = servers[0];
    return pool;
  }

  async add(name: string, role: 'server' | 'client'): Promise<FakeNode> {
    const node: FakeNode = {
      name,
      role,
      url: '',
      state: 'down',
      status: 'alive',
      services: new Map(),
      checks: new Map(),
      requests: [],
      lastHeaders: {},
      isInMaintenance: false,
    };
    this.nodes.push(node);
    await this.#listen(node);
    return node;
  }

  node(name: string): FakeNode {
    const node = this.nodes.find((candidate) => candidate.name === name);
    if (node === undefined) throw new Error(`no fake agent ${name}`);
    return node;
  }

  /**
   * Simulates kill -9: resets connections and refuses new ones. Killing the leader leaves the cluster without
   * one.
   */
  async kill(name: string): Promise<void> {
    const node = this.node(name);
    const server = this.#servers.get(node);
    node.state = 'down';
    node.status = 'failed';
    if (this.cluster.leader === name) this.cluster.setLeader(undefined);
    const closed = new Promise((resolve) => server?.close(resolve));
    server?.closeAllConnections();
    await closed;
  }

  async stop(): Promise<void> {
    for (const node of this.nodes) if (node.state !== 'down') await this.kill(node.name);
    this.cluster.wakeAll();
  }

  async #listen(node: FakeNode): Promise<void> {
    const server = createServer((request, response) => void this.#serve(node, request, response));
    await new Promise<void>((resolve) => server.listen(0, HOST, resolve));
    node.url = `http://${HOST}:${(server.address() as AddressInfo).port}`;
    node.state = 'up';
    this.#servers.set(node, server);
  }

  async #serve(node: FakeNode, request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (node.state === 'frozen') return;
    const target = request.url ?? '/';
    if (request.method === PING.method && target === PING.target) return void response.end();
    if (target === '/v1/internal/proconsul/pool') return this.#servePool(response);
    const hasServer = this.nodes.some(({ role, state }) => role === 'server' && state === 'up');
    if (!hasServer && node.role === 'client' && (!LOCAL.test(target) || VIRTUAL_HEADER in request.headers)) {
      // A client agent holds forwarded requests until gossip reports the servers as failed.
      const isWaiting = this.nodes.some(({ role, status }) => role === 'server' && status === 'alive');
      if (!isWaiting) response.writeHead(500).end('No known Consul servers');
      return;
    }
    if (target === LEADER_PROBE_TARGET)
      return void response.end(this.cluster.leader === undefined ? '""' : '"127.0.0.1:8300"');
    if (target === PROBE_TARGET) return void response.end('[]');
    if (target === UPGRADE_PATH || (target === WRITE_SESSION_PATH && !this.hasWriteSessions)) {
      response.writeHead(404).end();
      return;
    }
    if (target === '/v1/acl/token/self?stale') return this.#serveToken(request, response);
    if (target === MEMBER_REPORT_PATH && this.hasPoolRoute) {
      // A test may end while a report is on its way.
      await readAll(request).then(
        (body) => this.reports.push(body),
        () => undefined,
      );
      return void response.end();
    }
    node.requests.push(`${request.method} ${target}`);
    node.lastHeaders = request.headers;
    node.isConsul = !this.hasPoolRoute;
    if (this.override(node, request, response)) return;
    const body = await readAll(request);
    const url = new URL(target, 'http://fake');
    const path = decodeURIComponent(url.pathname);
    const call = [request.method ?? '', path, url.searchParams, body] as const;
    const isVirtual = this.hasPoolRoute && VIRTUAL_HEADER in request.headers;
    const reply = isVirtual ? serveVirtualAgent(this, ...call) : await this.#route(node, ...call);
    write(response, request, reply ?? { status: 404, text: '' });
  }

  async #route(node: FakeNode, method: string, path: string, query: URLSearchParams, body: string) {
    if (path.startsWith('/v1/agent/')) return serveAgent(node, method, path, query, body);
    if (path === '/v1/catalog/datacenters') return { status: 200, text: '["dc1"]' };
    if (path === '/v1/status/leader') {
      const leads = this.cluster.leader !== undefined;
      const identity = query.has('identify') && {
        [AGENT_HEADER]: `${agentKey(node.name)} ${SUPPORTED_LEVEL}`,
      };
      return { status: 200, text: JSON.stringify(leads ? '127.0.0.1:8300' : ''), headers: { ...identity } };
    }
    return this.#serveCatalog(path, body) ?? this.cluster.serve(node.name, method, path, query, body);
  }

  /** The catalog mirrors the agents' state, including that of dead agents. */
  #serveCatalog(path: string, body: string): FakeReply | undefined {
    if (path !== '/v1/catalog/deregister') return undefined;
    const order = JSON.parse(body) as { Node: string; ServiceID?: string; CheckID?: string };
    this.node(order.Node).services.delete(order.ServiceID ?? '');
    this.node(order.Node).checks.delete(order.CheckID ?? '');
    return { status: 200, text: 'true' };
  }

  #serveToken({ headers }: IncomingMessage, response: ServerResponse): void {
    const found = this.tokens?.get(String(headers['x-consul-token'] ?? ''));
    const status = this.tokens === undefined ? 401 : found === undefined ? 403 : 200;
    response.writeHead(status).end(found ?? (status === 401 ? 'ACL support disabled' : 'ACL not found'));
  }

  #servePool(response: ServerResponse): void {
    if (!this.hasPoolRoute) {
      response.writeHead(404).end();
      return;
    }
    const listing = (this.hidesPool ? [] : this.nodes).map(({ name, role, status, url }) => ({
      node: name,
      id: `id-${name}`,
      role,
      status,
      httpAddress: url,
      version: FIRST_RELEASE[SUPPORTED_LEVEL],
      isLeader: this.cluster.leader === name,
    }));
    response.writeHead(200, { 'Content-Type': 'application/json' }).end(JSON.stringify(listing));
  }
}

function write(response: ServerResponse, request: IncomingMessage, reply: FakeReply): void {
  const isJson = reply.status === 200 && reply.text !== '';
  const isGzip =
    reply.text !== '' &&
    reply.status !== DIRECTION_STATUS &&
    (request.headers['accept-encoding'] ?? '').includes('gzip');
  response.writeHead(reply.status, {
    Vary: 'Accept-Encoding',
    'Content-Type': isJson ? 'application/json' : 'text/plain; charset=utf-8',
    ...(isGzip ? { 'Content-Encoding': 'gzip' } : {}),
    ...reply.headers,
  });
  response.end(isGzip ? gzipSync(reply.text) : reply.text);
}

async function readAll(request: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of request) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks).toString();
}
