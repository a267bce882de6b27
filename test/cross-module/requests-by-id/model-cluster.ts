/** A server and three client agents behind an in-memory transport, with one ID whose holder and servers can fail. */

import { headerOf, textResponse, type UpstreamResponse } from '../../../gateway/http/message.ts';
import { FILTERED } from '../../../gateway/routes/virtual-agent/fan-out.ts';
import { PROBE_TARGET } from '../../../gateway/upstream/outage.ts';
import {
  PING,
  type Transport,
  UpstreamError,
  type UpstreamRequest,
} from '../../../gateway/upstream/transport.ts';
import type { Copy, Question } from '../../../node/server/virtual-agent/question.ts';
import { resolve } from '../../../node/server/virtual-agent/resolve.ts';
import type { Clock } from '../../../shared/env.ts';
import { permissionDenied } from '../../../shared/errors.ts';
import { WRITE_SESSION_PATH } from '../../../shared/http/request-id.ts';
import {
  AGENT_HEADER,
  ASSIGNED_NODE_HEADER,
  agentKey,
  DIRECTION_STATUS,
  type GatewayView,
  GENERATION_HEADER,
  RETRY_AFTER,
  subjectOf,
  VIRTUAL_AGENT_LEVEL,
  VIRTUAL_HEADER,
} from '../../../shared/http/virtual-agent.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { POOL_PATH } from '../../../shared/model/api/support.ts';

/** The nodes that have the ID, and the one to which it is assigned if it floats. */
const INSTANCES = {
  none: { nodes: [] },
  local: { nodes: ['c1'] },
  floating: { nodes: ['c1'], assigned: 'c1' },
  nomad: { nodes: ['c1'] },
  external: { nodes: ['database'] },
  'two local': { nodes: ['c1', 'c2'] },
  'local and floating': { nodes: ['c1', 'c2'], assigned: 'c2' },
  'floating and local': { nodes: ['c1', 'c2'], assigned: 'c1' },
  'other case': { nodes: ['c1'] },
} as const;

export interface Situation {
  readonly backend: 'proconsul' | 'hidden-pool' | 'consul';
  readonly instance: keyof typeof INSTANCES;
  /**
   * The state of `c1`. One that is `refusing` or `silent` has just failed. An `ejected` one has been refusing for long
   * enough that the gateway knows it, and a `slow` one was ejected although it responds. Gossip reports all four alive.
   * A `lagging` one has yet to learn of its floating service. A `hidden` one's instance belongs to another team.
   */
  readonly holder:
    | 'usable'
    | 'refusing'
    | 'silent'
    | 'ejected'
    | 'slow'
    | 'dead'
    | 'left'
    | 'lagging'
    | 'hidden'
    | 'unlisted';
  /** Servers at their `write limit` respond to catalog writes with 429. */
  readonly servers: 'up' | 'no leader' | 'down' | 'write limit';
}

const AGENTS = ['s1', 'c1', 'c2', 'c3'];
const OK = textResponse(200, '');
const NO_LEADER = textResponse(500, 'No cluster leader');
const WRITE_LIMIT = textResponse(429, 'rate limit exceeded');
const DENIED = textResponse(403, 'Permission denied');
const BACKGROUND = [POOL_PATH, PROBE_TARGET, '/v1/agent/self', '/v1/status/leader', '/v1/acl/token/self'];

const json = (value: unknown, isFiltered = false) =>
  textResponse(200, JSON.stringify(value), isFiltered ? [FILTERED, 'true'] : []);
const urlOf = (name: string) => `http://${name}`;

export class ModelCluster implements Transport {
  readonly id: string;
  readonly seeds: readonly string[];
  /** Every request except polls and probes, as `agent METHOD target`, with the gateway's marks. */
  readonly requests: string[] = [];
  readonly #given: Situation;
  readonly #clock: Clock;
  readonly #holders: Set<string>;
  readonly #assigned: string | undefined;
  #now: Pick<Situation, 'holder' | 'servers'> = { holder: 'usable', servers: 'up' };

  constructor(situation: Situation, clock: Clock) {
    const instance = INSTANCES[situation.instance];
    // It hashes to c3, c1 and c2, in this order, so a request does not reach the holder by chance.
    this.id = situation.instance === 'nomad' ? '_nomad-task-1' : 'web-10';
    this.seeds = AGENTS.filter((name) => name !== 'c1' || situation.holder !== 'unlisted').map(urlOf);
    this.#given = situation;
    this.#clock = clock;
    this.#holders = new Set(instance.nodes);
    this.#assigned = 'assigned' in instance ? instance.assigned : undefined;
  }

  /** Until these are called, everything works. */
  failHolder(): void {
    this.#now = { ...this.#now, holder: this.#given.holder };
    if (this.#given.holder === 'left' && this.#assigned !== 'c1') this.#holders.delete('c1');
  }

  failServers(): void {
    this.#now = { ...this.#now, servers: this.#given.servers };
  }

  async send(url: string, request: UpstreamRequest): Promise<UpstreamResponse> {
    const name = new URL(url).hostname;
    const { method, target, headers, requestId } = request;
    const marks = [
      requestId !== undefined && 'key',
      headerOf(headers, VIRTUAL_HEADER) && 'virtual',
      headerOf(headers, 'x-proconsul-relay') && 'relay',
    ].filter(Boolean);
    if (method === PING.method) this.requests.push(`${name} ping`);
    else if (!BACKGROUND.some((path) => target.startsWith(path)))
      this.requests.push([name, method, decodeURIComponent(target), ...marks].join(' '));
    const state = name === 'c1' ? this.#now.holder : name === 's1' ? this.#now.servers : 'usable';
    if (['refusing', 'ejected', 'dead', 'left', 'down'].includes(state))
      throw new UpstreamError('not-sent', 'connection refused');
    return state === 'silent' ? this.#timeOut(request) : this.#respond(name, request);
  }

  forget(): void {
    // It has no connections.
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #timeOut({ onStart, timeoutMs }: UpstreamRequest): Promise<never> {
    return new Promise((_, reject) => {
      onStart?.(reject);
      this.#clock.setTimer(timeoutMs, () => reject(new UpstreamError('timeout', 'no response')));
    });
  }

  #respond(name: string, request: UpstreamRequest): UpstreamResponse {
    const { pathname, searchParams } = new URL(request.target, 'http://agent');
    const path = decodeURIComponent(pathname);
    const isConsul = this.#given.backend === 'consul';
    if (path === POOL_PATH && !isConsul) return this.#pool(name);
    if (path.startsWith('/v1/internal/') && isConsul) return textResponse(404, '');
    if (path === '/v1/agent/self')
      return json({ Config: { NodeName: name, Server: name === 's1' }, Member: { Addr: '10.0.0.1' } });
    const view = headerOf(request.headers, VIRTUAL_HEADER);
    const rest = path.slice('/v1/agent/'.length);
    if (path.startsWith('/v1/agent/') && view === undefined) return this.#serveAgent(name, rest, request);
    const identity = isConsul ? [] : [AGENT_HEADER, `${agentKey(name)} ${VIRTUAL_AGENT_LEVEL}`];
    if (this.#now.servers === 'down') return textResponse(500, 'No known Consul servers', identity);
    if (view !== undefined) return this.#serveLeader(rest, request, JSON.parse(view));
    if (path === '/v1/status/leader')
      return textResponse(200, this.#hasLeader() ? '"s1:8300"' : '""', identity);
    if (!this.#hasLeader() && !searchParams.has('stale')) return NO_LEADER;
    if (path === '/v1/acl/token/self') return textResponse(401, 'ACL support disabled');
    if (path === WRITE_SESSION_PATH) return json({ ID: 'a'.repeat(16) });
    if (path !== '/v1/catalog/deregister') return json([]);
    if (this.#now.servers === 'write limit') return WRITE_LIMIT;
    this.#holders.delete('c1');
    return json(true);
  }

  #hasLeader(): boolean {
    return this.#now.servers === 'up' || this.#now.servers === 'write limit';
  }

  #isHidden(name: string): boolean {
    return name === 'c1' && this.#now.holder === 'hidden';
  }

  #pool(self: string): UpstreamResponse {
    if (this.#given.backend === 'hidden-pool') return json([], true);
    const { holder, servers } = this.#now;
    const statuses: Record<string, string | false> = {
      c1: holder === 'dead' ? 'failed' : holder === 'left' && 'left',
      s1: servers === 'down' && 'failed',
    };
    const entry = (node: string) => ({
      node,
      role: node === 's1' ? 'server' : 'client',
      status: statuses[node] || 'alive',
      httpAddress: urlOf(node),
      isLeader: node === 's1' && this.#hasLeader(),
      isSelf: node === self,
      version: '0.12.0',
    });
    return json(AGENTS.map(entry));
  }

  #instanceOn(name: string) {
    const ID = this.#given.instance === 'other case' ? this.id.toUpperCase() : this.id;
    return { ID, Service: 'web', Address: `${name}.example.com`, Port: 80 };
  }

  /** The leader's decision is the real one. The token may read every node. */
  #serveLeader(path: string, { headers, method }: UpstreamRequest, view: GatewayView): UpstreamResponse {
    const question = questionOf(method, path, this.id);
    const isWrite = question.action !== 'heartbeat' && question.action !== 'read';
    if (!this.#hasLeader() && (isWrite || !view.isLeaderless)) return NO_LEADER;
    const selected = headerOf(headers, ASSIGNED_NODE_HEADER);
    const copies = this.#copies(question.id, view).map((copy) => ({
      ...copy,
      isExcluded: !!selected && copy.node !== selected,
    }));
    const resolution = resolve(question, copies);
    if (resolution.kind === 'refused')
      return textResponse(
        resolution.error.status,
        resolution.error.message,
        resolution.isBrief ? RETRY_AFTER : [],
      );
    const { agents, dropped, floating } = resolution;
    const warnings = warningHeaders(resolution.warnings);
    const Agents = [
      ...agents.map(({ node }) => ({ Name: node })),
      ...(floating ? [{ Name: floating.node, Generation: 9 }] : []),
    ];
    const isDirected = agents.length > 0 || (floating !== undefined && !isWrite);
    const isKnown =
      Agents.length > 0 ||
      question.action === 'register' ||
      (question.action === 'remove' && dropped.length > 0);
    if (!isKnown)
      return this.#hasLeader() ? textResponse(404, `Unknown ${question.kind} ID`, warnings) : NO_LEADER;
    if (isWrite && (!isDirected || dropped.length > 0) && this.#now.servers === 'write limit')
      return WRITE_LIMIT;
    for (const { node } of dropped) this.#holders.delete(node);
    if (question.action === 'read' && floating !== undefined) return json(this.#instanceOn(floating.node));
    if (!isDirected) return textResponse(200, '', warnings);
    const direction = {
      Agents: question.action === 'read' ? Agents.slice(0, 1) : Agents,
      Subject: subjectOf(question),
    };
    return textResponse(DIRECTION_STATUS, JSON.stringify(direction), warnings);
  }

  #copies(id: string, { named, pool, unreachable }: GatewayView): Copy[] {
    if (this.#given.instance === 'other case') return [];
    const stateOf = (node: string): Copy['state'] => {
      if (node === this.#assigned) return 'floating';
      if (node === 'c1' && this.#now.holder === 'dead') return 'dead';
      if (pool?.includes(agentKey(node)) === false) return 'outside';
      return unreachable?.includes(agentKey(node)) ? 'unreachable' : 'live';
    };
    return [...this.#holders]
      .filter((node) => AGENTS.includes(node) && (named ?? agentKey(node)) === agentKey(node))
      .map((node) => ({
        id,
        node,
        state: stateOf(node),
        instance: this.#instanceOn(node),
        address: this.#instanceOn(node).Address,
        denial: this.#isHidden(node) ? permissionDenied() : undefined,
        isVisible: !this.#isHidden(node),
        isNodeVisible: true,
      }));
  }

  #serveAgent(name: string, path: string, { method, headers }: UpstreamRequest): UpstreamResponse {
    const isRelayed = headerOf(headers, 'x-proconsul-relay') !== undefined;
    // An agent that is told a generation fetches that placement first.
    const isLagging =
      name === 'c1' && this.#now.holder === 'lagging' && !Number(headerOf(headers, GENERATION_HEADER));
    const isUnaware = this.#given.instance === 'other case' || isLagging;
    const has = this.#holders.has(name) && !isUnaware;
    const checkId = `service:${this.id}`;
    const unknown = textResponse(404, `Unknown ${path.startsWith('check') ? 'check' : 'service'} ID`);
    if (path === 'checks') {
      const checks = has && !this.#isHidden(name) ? { [checkId]: { ServiceID: this.id } } : {};
      return json(checks, has && this.#isHidden(name));
    }
    if (method === 'PATCH' && this.#given.backend === 'consul')
      return textResponse(405, 'method not allowed');
    if (has && this.#isHidden(name)) return DENIED;
    if (path.startsWith('health/') && has) return json({ Service: this.#instanceOn(name), Checks: [] });
    if (method === 'GET') return has ? json(this.#instanceOn(name)) : unknown;
    if (path === 'service/register') return OK;
    if (has && path.includes('/deregister/')) this.#holders.delete(name);
    if (has || !isRelayed) return has ? OK : unknown;
    if (this.#isHidden(this.#assigned ?? '')) return DENIED;
    return this.#now.holder === 'dead' ? textResponse(503, 'The heartbeat was not confirmed') : OK;
  }
}

function questionOf(method: string, path: string, serviceId: string): Question {
  const kind = /^check\/(pass|deregister)/.test(path) ? 'check' : 'service';
  const subject = {
    kind,
    id: kind === 'check' ? `service:${serviceId}` : serviceId,
    isExact: false,
    caller: '',
    nowMs: 0,
  } as const;
  if (method !== 'PUT') return { ...subject, action: method === 'GET' ? 'read' : 'patch' };
  if (path.includes('/deregister/')) return { ...subject, action: 'remove' };
  if (path !== 'service/register') return { ...subject, action: kind === 'check' ? 'heartbeat' : 'change' };
  const registration = {
    ID: serviceId,
    Service: 'web',
    Address: '10.0.0.9',
    Port: 0,
    isIdOmitted: false,
    mistakes: [],
  };
  return { ...subject, action: 'register', registration };
}
