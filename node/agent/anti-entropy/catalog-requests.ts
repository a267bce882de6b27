/** Anti-entropy RPCs that read and update this node's catalog entries. */

import type { Clock, Env } from '../../../shared/env.ts';
import type { FloatingFence, Node, Service } from '../../../shared/model/catalog.ts';
import type { Backend, CallOptions } from '../../rpc/backend.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import {
  catalogDeregister,
  catalogNodeServices,
  catalogRegister,
  healthNodeChecks,
} from '../../rpc/endpoints.ts';
import type { CheckRecord, LocalState, ServiceRecord } from '../local/local-state.ts';
import type { Inventory, Operation } from './core.ts';
import { deregisterRequest, isDenied, type NodeEntry, registerRequest, withAnyToken } from './messages.ts';
import { isSameNode } from './same.ts';

export interface CatalogRequestOptions {
  readonly env: Env;
  readonly backend: Backend;
  readonly state: LocalState;
  readonly node: () => NodeEntry;
  readonly agentToken: () => string;
  /** For items registered without a token. */
  readonly defaultToken: () => string;
  /** For items from config files that have no token. */
  readonly fileToken: () => string;
}

export interface RemoteInventory extends Inventory {
  /** Null if the node is not in the catalog. */
  readonly node: Node | null;
}

const STALE_READ = { consistency: 'stale', maxStaleMs: 2_000 } as const;
/** Bounds how long a registration waits for unresponsive servers. */
const REQUEST_TIMEOUT_MS = 30_000;

export class CatalogRequests {
  readonly #options: CatalogRequestOptions;
  /** IDs of local services that the last inventory showed under another name, as after a restore. */
  #misnamed = new Set<string>();

  constructor(options: CatalogRequestOptions) {
    this.#options = options;
  }

  /** @throws ConsulError */
  async inventory(): Promise<RemoteInventory> {
    const { backend, agentToken, defaultToken } = this.#options;
    const node = this.#options.node();
    const call = withTimeout(this.#options.env.clock, node.datacenter, agentToken() || defaultToken());
    const args = { node: node.nodeName, filter: '' };
    const read = async <Result>(endpoint: ReadEndpoint<typeof args, Result>) => {
      const stale = await backend.read(endpoint, args, { ...call.options, ...STALE_READ });
      // A server without a leader may be arbitrarily stale. It holds a default read until the election has ended.
      return stale.meta.knownLeader
        ? stale
        : backend.read(endpoint, args, { ...call.options, consistency: 'default' });
    };
    try {
      const [services, checks] = await Promise.all([read(catalogNodeServices), read(healthNodeChecks)]);
      const local = this.#options.state.services();
      const misnamed = Object.values(services.value?.Services ?? {}).filter(
        ({ ID, Service: name }) => (local.get(ID)?.Service ?? name) !== name,
      );
      this.#misnamed = new Set(misnamed.map(({ ID }) => ID));
      return {
        node: services.value?.Node ?? null,
        services: new Map<string, Service>(Object.entries(services.value?.Services ?? {})),
        checks: new Map(checks.value.map((check) => [check.CheckID, check])),
      };
    } finally {
      call.release();
    }
  }

  isSameNode(held: Node | null): boolean {
    const { nodeId: id, taggedAddresses, nodeMeta: meta, locality } = this.#options.node();
    return held !== null && isSameNode({ id, taggedAddresses, meta, locality }, held);
  }

  /**
   * Sends the current state of the items, skipping any that were removed in the meantime. @throws ConsulError
   */
  async send(operation: Operation, withNode: boolean): Promise<void> {
    const isMisnamed = operation.kind === 'register-service' && this.#misnamed.delete(operation.service);
    try {
      await this.#send(operation, withNode);
    } catch (error) {
      if (!isDenied(error) || operation.kind === 'update-node' || !(withNode || isMisnamed)) throw error;
      // A service's token may write neither the node nor another service's entry, so the agent does that part.
      if (withNode) await this.#send({ kind: 'update-node' }, true).catch(ignoreDenial);
      if (isMisnamed) await this.#send({ kind: 'deregister-service', service: operation.service }, false);
      await this.#send(operation, false);
    }
  }

  #send(operation: Operation, withNode: boolean): Promise<void> {
    return withAnyToken(this.#tokensOf(operation), async (token) => {
      const node = this.#options.node();
      const call = withTimeout(this.#options.env.clock, node.datacenter, token);
      try {
        await this.#write(operation, node, withNode, call.options);
      } finally {
        call.release();
      }
    });
  }

  async #write(operation: Operation, node: NodeEntry, withNode: boolean, call: CallOptions): Promise<void> {
    const { backend, state } = this.#options;
    if (operation.kind === 'deregister-service' || operation.kind === 'deregister-check') {
      const [service, check] = 'check' in operation ? ['', operation.check] : [operation.service, ''];
      await backend.write(catalogDeregister, deregisterRequest(node, service, check), call);
      return;
    }
    if (operation.kind === 'update-node') {
      await backend.write(catalogRegister, registerRequest(node, undefined, [], true), call);
      return;
    }
    const isService = operation.kind === 'register-service';
    const service = isService ? state.services().get(operation.service) : undefined;
    const known = state.checks();
    const checks = (isService ? operation.checks : [operation.check]).flatMap((id) => known.get(id) ?? []);
    if (isService ? service === undefined : checks.length === 0) return;
    const fence = this.#fence(operation.service);
    await backend.write(catalogRegister, registerRequest(node, service, checks, withNode, fence), call);
  }

  #fence(serviceId: string): FloatingFence | undefined {
    const carriage = this.#options.state.service(serviceId)?.floating;
    return carriage && { ServiceID: serviceId, Generation: carriage.generation };
  }

  /** The tokens to try, in order. */
  #tokensOf(operation: Operation): readonly string[] {
    const { agentToken, defaultToken, fileToken, state } = this.#options;
    const own = agentToken() || defaultToken();
    if (operation.kind !== 'register-service' && operation.kind !== 'register-check') return [own];
    const tokenOf = (item: CheckRecord | ServiceRecord | undefined): string =>
      item?.token || (item?.source === 'file' ? fileToken() : defaultToken());
    const service = state.service(operation.service);
    const check = operation.kind === 'register-check' ? state.check(operation.check) : undefined;
    const tokens = [tokenOf(check ?? service)];
    if (check?.updateToken) tokens.push(check.updateToken);
    // 0.2.0 servers do not accept the agent's token for a floating service.
    if (service?.floating !== undefined) return [own, ...tokens];
    // Maintenance mode outlasts the token of the operator who enabled it.
    if (check?.check.Type === 'maintenance') tokens.push(service === undefined ? own : tokenOf(service));
    return tokens;
  }
}

/** An agent that may not update its node can still sync its services. */
function ignoreDenial(error: unknown): void {
  if (!isDenied(error)) throw error;
}

function withTimeout(
  clock: Clock,
  datacenter: string,
  token: string,
): { readonly options: CallOptions; readonly release: () => void } {
  const controller = new AbortController();
  const timer = clock.setTimer(REQUEST_TIMEOUT_MS, () => controller.abort(new Error('request timed out')));
  return { options: { datacenter, token, signal: controller.signal }, release: () => timer.cancel() };
}
