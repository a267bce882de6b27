/** Clients that register, deregister and read services through the catalog and agent APIs. */

import { type Random, randomInt } from '../../shared/env.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import type { KvOutput } from '../checkers/kv-model.ts';
import { pace } from '../timing.ts';
import type { Workload } from './kv-clients.ts';
import type { AgentService, ChaosInput } from './run-history.ts';

const GENERATION_MS = 30_000;
const NAMES_AT_A_TIME = 2;
const PAUSE_MS = 60;
/** The watched service does not rotate. */
export const WATCHED_SERVICE = 'watched';

/** Treats a catalog service like a KV key whose value is stored in Meta. */
export async function runCatalogClient(workload: Workload, client: number): Promise<void> {
  const { recorder, random, stop, target, timeoutMs } = workload;
  for (let turn = 0; !stop.aborted; turn++) {
    const name =
      random.next() < 0.2
        ? WATCHED_SERVICE
        : `s${Math.floor(recorder.now() / GENERATION_MS)}-${randomInt(random, NAMES_AT_A_TIME)}`;
    const input = pickInput(random, `c${client}-${turn}`);
    await recorder.operation(
      { client, key: `service/${name}`, input },
      () => target.send({ ...catalogRequest(name, input, random), timeoutMs }),
      (status, text) => parseCatalog(input, status, text),
    );
    await pace(random.next() * 2 * PAUSE_MS);
  }
}

export function catalogRequest(
  name: string,
  { kind, value, isConsistent }: ChaosInput,
  random: Random,
): { readonly method: 'GET' | 'PUT'; readonly path: string; readonly body?: string } {
  const node = `node-of-${name}`;
  if (kind === 'put') {
    const service = { ID: name, Service: name, Port: 80, Meta: { text: value } };
    const body = JSON.stringify({ Node: node, Address: '192.0.2.1', Service: service });
    return { method: 'PUT', path: '/v1/catalog/register', body };
  }
  if (kind === 'delete') {
    const body = JSON.stringify({ Node: node, ServiceID: name });
    return { method: 'PUT', path: '/v1/catalog/deregister', body };
  }
  const path = random.next() < 0.5 ? `/v1/catalog/service/${name}` : `/v1/health/service/${name}`;
  return { method: 'GET', path: isConsistent === true ? `${path}?consistent` : path };
}

interface CatalogEntry {
  readonly ServiceMeta: { readonly text?: string };
  readonly ModifyIndex: number;
}

interface HealthEntry {
  readonly Service: { readonly Meta: { readonly text?: string }; readonly ModifyIndex: number };
}

/**
 * Returns undefined if the request was rejected without effect.
 *
 * @throws Error for a response that a correct server never sends
 */
export function parseCatalog({ kind }: ChaosInput, status: number, text: string): KvOutput | undefined {
  if (kind !== 'get') return status === 200 ? { kind: 'done', applied: true } : undefined;
  if (status !== 200) throw new Error(`a catalog read returned ${status} ${text}`);
  return serviceRecord(text);
}

/** Extracts the single instance from a catalog or health response. */
export function serviceRecord(text: string): KvOutput & { readonly kind: 'value' } {
  const entries = JSON.parse(text) as (CatalogEntry | HealthEntry)[];
  const [entry] = entries;
  if (entry === undefined) return { kind: 'value', value: null, modifyIndex: 0 };
  if (entries.length > 1) throw new Error(`one service has ${entries.length} instances: ${text}`);
  if ('Service' in entry) {
    const { Meta, ModifyIndex } = entry.Service;
    return { kind: 'value', value: Meta.text ?? '', modifyIndex: ModifyIndex };
  }
  return { kind: 'value', value: entry.ServiceMeta.text ?? '', modifyIndex: entry.ModifyIndex };
}

function pickInput(random: Random, value: string): ChaosInput {
  const chance = random.next();
  if (chance < 0.3) return { kind: 'get', isConsistent: true };
  if (chance < 0.5) return { kind: 'get' };
  return chance < 0.85 ? { kind: 'put', value } : { kind: 'delete' };
}

/** How long a request with an unknown outcome may still take effect after later requests. */
const LATE_MS = 30_000;

/** Repeatedly registers one service with a new port, and occasionally deregisters it. */
export class AgentServiceClient {
  readonly id: string;
  readonly #workload: Workload;
  readonly #server: number;
  /** The port of the last acknowledged request. */
  #acknowledgedPort: number | null = null;
  /** The ports of requests with an unknown outcome. */
  #open: { readonly port: number | null; readonly at: number }[] = [];
  #port = 1000;

  constructor(workload: Workload, number: number) {
    this.id = `agent-service-${number}`;
    this.#workload = workload;
    this.#server = number;
  }

  async run(): Promise<void> {
    const { random, stop } = this.#workload;
    while (!stop.aborted) {
      await this.#setPort(random.next() < 0.2 ? null : this.#port++);
      await pace(200 + random.next() * 600);
    }
  }

  /**
   * Deregisters and registers the service once more after recovery. Through the gateway, two agents can end
   * up with the service if its owner was considered failed. The deregistration removes every copy.
   */
  async settle(): Promise<void> {
    for (const port of [null, this.#port++])
      await eventually(() => this.#setPort(port), `${this.id} to be changed`);
    this.#open = [];
  }

  async result(): Promise<AgentService> {
    const { target, timeoutMs } = this.#workload;
    const path = `/v1/catalog/service/${this.id}?consistent`;
    const outcome = await target.send({ method: 'GET', path, timeoutMs });
    const allowed = [...new Set([this.#acknowledgedPort, ...this.#open.map(({ port }) => port)])];
    if (outcome.kind !== 'answered' || outcome.status !== 200) return { id: this.id, allowed, found: [-1] };
    const entries = JSON.parse(outcome.text) as { ServicePort: number }[];
    return { id: this.id, allowed, found: entries.map(({ ServicePort }) => ServicePort) };
  }

  /** @returns whether it was acknowledged */
  async #setPort(port: number | null): Promise<boolean> {
    const { target, timeoutMs, recorder } = this.#workload;
    const [path, body] =
      port === null
        ? [`/v1/agent/service/deregister/${this.id}`, {}]
        : [
            '/v1/agent/service/register',
            { body: JSON.stringify({ ID: this.id, Name: this.id, Address: '192.0.2.1', Port: port }) },
          ];
    const outcome = await target.sendTo(this.#server, { method: 'PUT', path, ...body, timeoutMs });
    const at = recorder.now();
    if (outcome.kind === 'unknown') this.#open.push({ port, at });
    if (outcome.kind !== 'answered') recorder.note(outcome);
    // A 404 on deregistration also confirms that the service is absent.
    const isDone =
      outcome.kind === 'answered' && (outcome.status === 200 || (port === null && outcome.status === 404));
    if (!isDone) return false;
    this.#acknowledgedPort = port;
    this.#open = this.#open.filter((each) => at - each.at < LATE_MS);
    return true;
  }
}

/** Whether the catalog's state is one that the requests allow. */
export function hasAllowedState({ allowed, found }: AgentService): boolean {
  const [port, ...more] = found;
  return more.length === 0 && allowed.includes(port ?? null);
}
