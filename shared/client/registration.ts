/** Keeps a service instance registered and healthy with TTL heartbeats. */

import { backoffMs } from '../async/backoff.ts';
import { UNCOUNTED } from '../consumers/header.ts';
import { type Clock, pause, randomUuid } from '../env.ts';
import { renderJson } from '../formats/json.ts';
import { STORED_ID_HEADER } from '../http/stored-id-header.ts';
import type { HealthCheck, HealthEntry, Node } from '../model/catalog.ts';
import type { ServiceRegistration } from '../model/requests.ts';
import { createAgentClient } from './agent.ts';
import { type Calls, errorReporter, pathSegment } from './calls.ts';
import { isProxyFull } from './congestion.ts';
import { type Holder, hasSpareConnection, holdRequest } from './held-request.ts';
import { abortable, type Resource, requirePositive, resource, withTimeout } from './resource.ts';
import { decodeJsonResponse, RequestError } from './transport.ts';
import { isRetryable } from './watch.ts';

export type HealthStatus = 'passing' | 'warning' | 'critical';

export interface RegisterOptions {
  /** Called before each heartbeat. `false`, an exception, or no result within a third of the TTL means critical. */
  readonly health?: (signal: AbortSignal) => boolean | HealthStatus | Promise<boolean | HealthStatus>;
  /** The instance becomes critical this long after its last heartbeat. Default: 15 s. */
  readonly ttlMs?: number;
  /** The registry removes an instance that has been critical for this long. Default and minimum: 60 s. */
  readonly deregisterAfterMs?: number;
  /**
   * Whether to keep a request open, so that a crashed instance with a `Port` leaves discovery at once instead of after
   * its TTL. Default: true, except where connections may be scarce: with a custom `fetch`, in browsers and on Workers.
   */
  readonly hold?: boolean;
  /** How long `register` waits for the instance to pass. Default: 60 s. */
  readonly timeoutMs?: number;
  /** Cancels `register`. It has no effect once that has resolved. */
  readonly signal?: AbortSignal | undefined;
  /** Receives the errors of heartbeats and of the deregistration. Default: the client's `onError`. */
  readonly onError?: (error: unknown) => void;
}

/**
 * A registered instance. `close()` stops its heartbeats and deregisters it.
 *
 * @example
 * const registration = await client.register({ Name: 'web', Address: '10.0.0.7', Port: 8080 });
 * process.once('SIGTERM', () => registration.close());
 */
export interface Registration extends Resource {
  /** The ID under which the instance is stored. A gateway derives it from the requested one if another host has that. */
  readonly id: string;
}

const RETRY_MS = 1000;
/** Other clients' held requests give way at their next heartbeat. This covers three at the default TTL. */
const FULL_PROXY_WAIT_MS = 15_000;
/** Registrations live in the agent's datacenter, whatever the client's default is. */
const LOCAL_DATACENTER = { dc: undefined };

/** How the client reaches the registry. */
interface Registry extends Holder {
  readonly addresses: readonly string[];
  /** Undefined for the platform's. */
  readonly fetch: typeof fetch | undefined;
}

interface Instance {
  readonly name: string;
  readonly id: string;
  readonly hasFixedId: boolean;
}

export async function register(
  calls: Calls,
  registry: Registry,
  service: ServiceRegistration,
  options: RegisterOptions = {},
): Promise<Registration> {
  const { ttlMs = 15_000, deregisterAfterMs = 60_000, timeoutMs = 60_000, health } = options;
  requirePositive({ ttlMs, deregisterAfterMs, timeoutMs });
  const { Name } = service;
  if (!Name) throw new TypeError('the service needs a Name');
  const { clock, random } = calls.env;
  const { services } = createAgentClient(calls);
  const id = service.ID || `${Name}-${randomUuid(random)}`;
  const { onError = errorReporter(calls, `registration of ${id}`) } = options;
  const giveUpMs = clock.monotonicMs() + Math.min(timeoutMs, FULL_PROXY_WAIT_MS);
  const findAddress = () => defaultAddress(calls, registry.addresses, options.signal);
  const Address = service.Address || (await retryIfProxyFull(clock, giveUpMs, findAddress, options.signal));
  const check = {
    CheckID: `heartbeat:${id}`,
    Name: 'Heartbeat',
    TTL: `${ttlMs}ms`,
    DeregisterCriticalServiceAfter: `${deregisterAfterMs}ms`,
  };
  const definition = { ...service, ID: id, Address, Checks: [...(service.Checks ?? []), check] };
  let storedId = id;
  // Never aborted, so that a deregistration cannot overtake it.
  const create = async () => {
    const { headers } = await calls.send({
      method: 'PUT',
      path: '/v1/agent/service/register',
      query: { 'replace-existing-checks': true },
      body: renderJson(definition, false),
    });
    const derived = headers.get(STORED_ID_HEADER.toLowerCase());
    storedId = derived ? decodeURI(derived) : id;
  };
  const closing = new AbortController();
  const intervalMs = ttlMs / 3;
  const watchesPort = Boolean(service.Port) && options.hold !== false;
  const updatePath = `/v1/agent/check/update/${pathSegment(check.CheckID)}`;

  /** @returns whether a passing status was delivered */
  async function heartbeat(): Promise<boolean> {
    const update = await withTimeout(clock, intervalMs, closing.signal, (signal) => probe(health, signal));
    const send = () =>
      withTimeout(clock, intervalMs, closing.signal, (signal) =>
        calls.write<void>('PUT', updatePath, { 'watch-port': watchesPort }, update, { signal }),
      );
    try {
      await send().catch(async (error: unknown) => {
        if (!isUnknown(error)) throw error;
        await create();
        held?.renew();
        await send();
      });
      held?.followToken();
      return update.Status === 'passing';
    } catch (error) {
      if (!closing.signal.aborted) onError(error);
      return false;
    }
  }

  options.signal?.throwIfAborted();
  await retryIfProxyFull(clock, giveUpMs, create, options.signal);
  const isHeld = watchesPort && (options.hold ?? hasSpareConnection(registry.fetch));
  const held = isHeld ? holdRequest(calls, id, registry, intervalMs) : undefined;
  const heartbeats = (async () => {
    while (!closing.signal.aborted)
      await pause(clock, (await heartbeat()) ? intervalMs : Math.min(intervalMs, RETRY_MS), closing.signal);
  })();
  const registration = resource(async () => {
    closing.abort();
    try {
      await heartbeats;
      await retryIfProxyFull(clock, clock.monotonicMs() + RETRY_MS, () =>
        services.deregister(storedId),
      ).catch((error: unknown) => isUnknown(error) || onError(error));
    } finally {
      // Last, so that an orderly shutdown is not reported as a crash.
      held?.close();
    }
  });
  const instance = { name: Name, id: storedId, hasFixedId: Boolean(service.ID) };
  try {
    await withTimeout(clock, timeoutMs, options.signal, (signal) => untilPassing(calls, instance, signal));
  } catch (error) {
    await registration.close();
    options.signal?.throwIfAborted();
    throw error;
  }
  return {
    get id() {
      return storedId;
    },
    ...registration,
  };
}

/** Repeats an idempotent request until the monotonic time `endMs`, while a proxy or agent has no connection for it. */
async function retryIfProxyFull<T>(
  clock: Clock,
  endMs: number,
  send: () => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  for (let failures = 0; ; failures++) {
    try {
      return await send();
    } catch (error) {
      const delayMs = backoffMs({ initialMs: 250, maxMs: RETRY_MS }, failures);
      if (!isProxyFull(error) || clock.monotonicMs() + delayMs > endMs) throw error;
      await pause(clock, delayMs, signal);
      signal?.throwIfAborted();
    }
  }
}

/** An instance without an address inherits its node's, which through a gateway or after a failover can be any machine. */
async function defaultAddress(
  calls: Calls,
  registries: readonly string[],
  signal: AbortSignal | undefined,
): Promise<string> {
  const isLocal = registries.every((registry) => isLoopback(new URL(registry).hostname));
  if (registries.length > 1 && !isLocal)
    throw new TypeError(
      "a service registered through several addresses needs an Address, or it would get another machine's",
    );
  if (!(await isGateway(calls, signal))) return '';
  if (isLocal) {
    const nodes = await readNodes(calls, signal);
    if (nodes.length > 0 && nodes.every(({ Address }) => isLoopback(Address))) return '127.0.0.1';
  }
  throw new TypeError(
    "a service registered through a gateway needs an Address, or it would get another machine's",
  );
}

async function isGateway(calls: Calls, signal: AbortSignal | undefined): Promise<boolean> {
  // Only gateways have this endpoint.
  const { status } = await calls.send({
    method: 'GET',
    path: '/v1/watch',
    options: { signal },
    accept: [400, 403, 404],
  });
  return status !== 404;
}

function isLoopback(host: string): boolean {
  return /^(?:localhost|127(?:\.\d+){3}|\[?::1\]?)$/.test(host);
}

async function readNodes(calls: Calls, signal: AbortSignal | undefined): Promise<Node[]> {
  return (await calls.read<Node[]>('/v1/catalog/nodes', LOCAL_DATACENTER, { signal })).value;
}

async function probe(
  health: RegisterOptions['health'] = () => true,
  signal: AbortSignal,
): Promise<{ Status: HealthStatus; Output: string }> {
  try {
    const result = await abortable(Promise.resolve(health(signal)), signal);
    if (result === true || result === 'passing') return { Status: 'passing', Output: '' };
    return {
      Status: result === 'warning' ? result : 'critical',
      Output: `The health callback returned ${result}`,
    };
  } catch (error) {
    return { Status: 'critical', Output: String(error) };
  }
}

/** Older Consul versions report an unknown ID with status 500. */
function isUnknown(error: unknown): boolean {
  return (
    error instanceof RequestError &&
    (error.status === 404 || /Unknown (?:check|service)|does not have associated TTL/.test(error.reason))
  );
}

async function untilPassing(calls: Calls, instance: Instance, signal: AbortSignal): Promise<void> {
  const { id } = instance;
  let problem = 'it is not in the catalog';
  for (let polls = 0; !signal.aborted; polls++) {
    await pause(calls.env.clock, backoffMs({ initialMs: 5, maxMs: RETRY_MS }, polls), signal);
    try {
      const checks = await readChecks(calls, instance, signal);
      const failing = checks.find(({ Status }) => Status !== 'passing');
      if (failing !== undefined) problem = `check "${failing.Name}" is ${failing.Status}: ${failing.Output}`;
      else if (checks.some(({ ServiceID }) => ServiceID === id)) return;
    } catch (error) {
      if (!isRetryable(error)) throw error;
      if (!signal.aborted) problem = String(error);
    }
  }
  throw new Error(`service ${id} did not become healthy: ${problem}`, { cause: signal.reason });
}

/** Reads the catalog, which callers use, or the agent if the token lacks `node:read`. */
async function readChecks(
  calls: Calls,
  { name, id, hasFixedId }: Instance,
  signal: AbortSignal,
): Promise<readonly HealthCheck[]> {
  const query = { ...LOCAL_DATACENTER, filter: `Service.ID == ${JSON.stringify(id)}` };
  const response = await calls.send({
    method: 'GET',
    path: `/v1/health/service/${pathSegment(name)}`,
    query,
    headers: UNCOUNTED,
    options: { signal },
  });
  const entries = decodeJsonResponse<HealthEntry[]>(response).value;
  const isFiltered = response.headers.get('x-consul-results-filtered-by-acls') === 'true';
  // A fixed ID may also exist on other nodes, and only the agent knows which instance is this one.
  const only = entries.length === 1 ? entries[0] : undefined;
  if (only && !(hasFixedId && isFiltered && (await isOnOtherNode(calls, only, id, signal))))
    return only.Checks ?? [];
  const nodes = entries.length <= 1 ? await readNodes(calls, signal) : [];
  if (!isFiltered && nodes.length > 0) return [];
  const checks = await readAgentChecks(calls, id, signal);
  // The header may refer to other instances. On a readable node, this one would be listed.
  return nodes.some(({ Node }) => Node === checks[0]?.Node) ? [] : checks;
}

/** Whether the agent shows that the entry is not its own. A gateway cannot, because it merges all agents' checks. */
async function isOnOtherNode(
  calls: Calls,
  entry: HealthEntry,
  id: string,
  signal: AbortSignal,
): Promise<boolean> {
  try {
    const [own] = (await isGateway(calls, signal)) ? [] : await readAgentChecks(calls, id, signal);
    return own !== undefined && own.Node.toLowerCase() !== entry.Node.Node.toLowerCase();
  } catch (error) {
    if (signal.aborted || isRetryable(error)) throw error;
    // A proxy may refuse these requests, which must not remove an instance that passes in the catalog.
    return false;
  }
}

async function readAgentChecks(calls: Calls, id: string, signal: AbortSignal): Promise<HealthCheck[]> {
  return Object.values(
    await createAgentClient(calls).checks.list(`ServiceID == ${JSON.stringify(id)}`, { signal }),
  );
}
