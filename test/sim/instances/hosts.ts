/** The applications: they send the requests of the steps and their heartbeats, and tell the model each response. */

import type { Call, SecuredCluster } from '../secured/cluster.ts';
import { type HttpRequestText, type HttpResponseText, NotSent } from '../world/gateways.ts';
import type { Agents } from './agents.ts';
import type { Change } from './copies.ts';
import { type AppHost, checkOf, definitionOf, HEARTBEAT_MS, type Instance, runningHost } from './instance.ts';
import { IdModel, type Result } from './model.ts';
import { type Violation, wrongRefusals } from './oracle.ts';
import { agentOf, describeStep, type HostStep, type Route } from './steps.ts';
import type { Tokens } from './tokens.ts';

const REQUEST_TIMEOUT_MS = 30_000;
const LISTS = ['services', 'checks', 'health/service/name/a-web'];
const NO_RESPONSE = { status: 0, headers: [], text: 'no response' };
const NOT_SENT = { status: -1, headers: [], text: 'not sent' };

type Request = Pick<Call, 'body'> & { readonly method?: HttpRequestText['method']; readonly path: string };
type RoutedStep = HostStep & Route;

export interface Surroundings {
  readonly cluster: SecuredCluster;
  readonly agents: Agents;
  readonly tokens: Tokens;
  readonly report: (violation: Violation, id: string) => void;
  readonly onResponse: (step: HostStep, response: HttpResponseText) => void;
}

export class Hosts {
  readonly instances = new Map<string, Instance>();
  readonly #around: Surroundings;
  #starts = 0;
  #patches = 0;

  constructor(around: Surroundings) {
    this.#around = around;
  }

  isRunning(address: string): boolean {
    return [...this.instances.values()].some((instance) => runningHost(instance)?.address === address);
  }

  /** Steps of one ID must not overlap. */
  async apply(step: HostStep): Promise<void> {
    const instance = this.#instanceOf(step.id);
    const running = runningHost(instance);
    if (running !== undefined && ['start', 'crash', 'deregister'].includes(step.kind))
      running.diedMs = this.#around.cluster.nowMs;
    switch (step.kind) {
      case 'crash':
        return;
      case 'start':
        return this.#register(instance, this.#start(instance), step);
      case 'register':
        return running && this.#register(instance, running, step);
      case 'squat':
        return this.#squat(instance, step);
      case 'deregister':
        await this.#write(instance, step, { kind: 'deregister' }, { path: `service/deregister/${step.id}` });
        return;
      default:
        return this.#edit(instance, step);
    }
  }

  async list(via: string): Promise<void> {
    const token = this.#around.tokens.issue('a', { name: 'a reader' });
    for (const path of LISTS) await this.#send(token, { via }, { method: 'GET', path });
  }

  #instanceOf(id: string): Instance {
    const { agents, cluster } = this.#around;
    const instance = this.instances.get(id) ?? {
      id,
      model: new IdModel(agents, cluster.clock),
      hosts: [],
      heartbeatsMs: new Map(),
    };
    this.instances.set(id, instance);
    return instance;
  }

  #start(instance: Instance): AppHost {
    const address = `192.0.2.${++this.#starts}`;
    const caller = { name: `${instance.id} at ${address}`, model: instance.model };
    const host = {
      address,
      token: this.#around.tokens.issue('a', caller),
      diedMs: undefined,
      route: undefined,
    };
    instance.hosts.push(host);
    return host;
  }

  async #register(
    instance: Instance,
    host: AppHost,
    step: RoutedStep & { heartbeatsVia?: string },
  ): Promise<void> {
    const request = { path: 'service/register', body: definitionOf(instance.id, host.address) };
    if (
      (await this.#write(instance, step, { kind: 'register', address: host.address }, request)) !== 'applied'
    )
      return;
    const isFirst = host.route === undefined;
    host.route = step.heartbeatsVia === undefined ? step : { via: step.heartbeatsVia };
    if (isFirst && checkOf(instance.id) === 'ttl') void this.#sendHeartbeats(instance, host);
  }

  /** A host does not register again after a 404, which would hide a lost registration. */
  async #sendHeartbeats({ heartbeatsMs, id }: Instance, host: AppHost): Promise<void> {
    const { cluster } = this.#around;
    while (host.diedMs === undefined && host.route !== undefined) {
      const agent = agentOf(host.route);
      const note = () => void heartbeatsMs.set(agent, cluster.nowMs);
      note();
      void this.#send(host.token, host.route, { path: `check/pass/service:${id}` }).then(note);
      await cluster.sleep(HEARTBEAT_MS);
    }
  }

  async #edit(instance: Instance, step: RoutedStep): Promise<void> {
    const agent = agentOf(step);
    // An absent agent may still hold a copy that was removed, and an edit of that has no specified result.
    if (
      agent !== undefined &&
      !instance.model.states.every((state) => state.some(({ place }) => place === agent))
    )
      return;
    if (step.kind === 'patch') {
      const revision = ++this.#patches;
      const request = {
        method: 'PATCH',
        path: `service/${step.id}`,
        body: { Meta: { revision: `${revision}` } },
      } as const;
      await this.#write(instance, step, { kind: 'edit', fields: { revision } }, request);
    } else {
      const isInMaintenance = step.kind === 'enter-maintenance';
      const path = `service/maintenance/${step.id}?enable=${isInMaintenance}`;
      await this.#write(instance, step, { kind: 'edit', fields: { isInMaintenance } }, { path });
    }
  }

  async #squat({ id, model }: Instance, step: RoutedStep): Promise<void> {
    const token = this.#around.tokens.issue('b', { name: 'the other team' });
    const wasContested = model.contestedAt.has(step.via);
    model.contestedAt.add(step.via);
    const response = await this.#send(token, step, {
      path: 'service/register',
      body: { ID: id, Name: 'b-web' },
    });
    this.#around.onResponse(step, response);
    if (resultOf(response) === 'refused' && !wasContested) model.contestedAt.delete(step.via);
  }

  /** Sends a write with the token of the ID's last host, if it ever had one. */
  async #write(instance: Instance, step: RoutedStep, change: Change, request: Request): Promise<Result> {
    const { agents, onResponse, report } = this.#around;
    const token = instance.hosts.at(-1)?.token;
    if (token === undefined) return 'refused';
    const write = { change, agent: agentOf(step) };
    const wrong = wrongRefusals(instance, write, agents);
    return instance.model.record(write, async () => {
      const response = await this.#send(token, step, request);
      onResponse(step, response);
      if (agents.isCalm && wrong.includes(response.status))
        report(
          { kind: 'refused', text: `${describeStep(step)} gets ${response.status} ${response.text}` },
          step.id,
        );
      return resultOf(response);
    });
  }

  async #send(
    token: string,
    route: Route,
    { body, method = 'PUT', path }: Request,
  ): Promise<HttpResponseText> {
    const { cluster, tokens } = this.#around;
    tokens.willSend(token, agentOf(route));
    const headers = route.node === undefined ? [] : ['X-Proconsul-Node', route.node];
    return Promise.race([
      cluster.call(method, `agent/${path}`, { via: route.via, token, headers, body }),
      cluster.sleep(REQUEST_TIMEOUT_MS).then(() => NO_RESPONSE),
    ]).catch((error: unknown) => (error instanceof NotSent ? NOT_SENT : NO_RESPONSE));
  }
}

function resultOf({ status }: HttpResponseText): Result {
  if (status === 200) return 'applied';
  return status >= 500 || status === NO_RESPONSE.status ? 'unknown' : 'refused';
}
