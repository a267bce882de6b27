/** Anti-entropy RPCs that read and update this node's catalog entries. */

import { extendedKeys } from '../../../shared/catalog/meta-keys.ts';
import type { Clock, Env } from '../../../shared/env.ts';
import { messageOf, permissionDenied } from '../../../shared/errors.ts';
import type { FloatingFence, Node, RegisterRequest } from '../../../shared/model/catalog.ts';
import type { CheckReport, CheckReportOutcome } from '../../../shared/model/check-report.ts';
import { DEREGISTERED, type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';
import type { FloatingResult } from '../../../shared/model/floating.ts';
import type { Backend, CallOptions } from '../../rpc/backend.ts';
import {
  catalogDeregister,
  catalogRegister,
  catalogReportChecks,
  floatingResults,
} from '../../rpc/endpoints.ts';
import { identifyDamagedChecks, isPlaceholder } from '../local/damaged-checks.ts';
import type { CheckRecord, LocalState, ServiceRecord } from '../local/local-state.ts';
import type { Item } from '../local/pending-callers.ts';
import { isSameNode } from '../local/same.ts';
import type { Unsynced } from '../local/unsynced.ts';
import { CheckReports } from './check-reports.ts';
import { isRegistration, type Operation } from './core.ts';
import { InventoryReader, type RemoteInventory } from './inventory-reader.ts';
import {
  deregisterRequest,
  isDenied,
  type NodeEntry,
  outcomeOf,
  registerRequest,
  withAnyToken,
} from './messages.ts';
import { ResultBatches } from './result-batches.ts';

export interface CatalogRequestOptions {
  readonly env: Env;
  readonly backend: Backend;
  readonly state: LocalState;
  readonly node: () => NodeEntry;
  readonly extendedMetaKeys?: boolean;
  readonly agentToken: () => string;
  /** For items registered without a token. */
  readonly defaultToken: () => string;
  /** For items from config files that have no token. */
  readonly fileToken: () => string;
  readonly onAcknowledged?: (item: Unsynced) => void;
  /** Must remove the item before it returns. The servers have recorded its deregistration. */
  readonly onDeregistered?: (kind: ItemKind, id: string) => void;
  /** Called when an edit is in the catalog, with whether the service's `formerToken` may write it too. Never rejects. */
  readonly onEditSynced: (
    edited: ServiceRecord,
    checkIds: readonly string[],
    isFormerAccepted: boolean,
  ) => Promise<void>;
}

type Attributed = Operation & Pick<CallOptions, 'callerAddress'>;

/** Bounds how long a registration waits for unresponsive servers. */
const REQUEST_TIMEOUT_MS = 30_000;

export class CatalogRequests {
  readonly #options: CatalogRequestOptions;
  /** IDs of local services that the last inventory showed under another name, as after a restore. */
  #misnamed = new Set<string>();
  readonly #inventory: InventoryReader;
  readonly #reports: CheckReports;
  readonly #results: ResultBatches;

  constructor(options: CatalogRequestOptions) {
    this.#options = options;
    this.#inventory = new InventoryReader(options.backend, options.env.clock, options.state);
    this.#reports = new CheckReports({
      state: options.state,
      nodeName: () => options.node().nodeName,
      send: (report) => this.#sendReport(report),
    });
    this.#results = new ResultBatches(options.env.clock, (results) => this.#sendResults(results));
  }

  /** See `InventoryReader.read`. */
  async inventory(needsOutput: boolean): Promise<RemoteInventory> {
    const { node, state } = this.#options;
    const remote = await this.#call(this.#ownToken(), (call) =>
      this.#inventory.read(node().nodeName, needsOutput, call),
    );
    const misnamed = [...remote.services.values()].filter(
      ({ ID, Service: name }) => (state.services().get(ID)?.Service ?? name) !== name,
    );
    this.#misnamed = new Set(misnamed.map(({ ID }) => ID));
    identifyDamagedChecks(state, remote.checks);
    return remote;
  }

  isSameNode(held: Node | null): boolean {
    const { nodeId: id, taggedAddresses, nodeMeta: meta, locality } = this.#options.node();
    return held !== null && isSameNode({ id, taggedAddresses, meta, locality }, held);
  }

  /**
   * Sends the current state of the items, skipping any that were removed in the meantime. @throws ConsulError
   */
  async send(operation: Operation, withNode: boolean): Promise<void> {
    if (operation.kind === 'update-node') return this.#send(operation, withNode);
    const result = withNode ? undefined : this.#floatingResult(operation);
    if (result !== undefined && (await this.#results.add(result))) return;
    await this.#options.state.callers.sending(itemsOf(operation), (callerAddress) =>
      this.#sendOrReport({ ...operation, callerAddress }, withNode),
    );
  }

  async #sendOrReport(
    operation: Exclude<Attributed, { kind: 'update-node' }>,
    withNode: boolean,
  ): Promise<void> {
    const reports = this.#reports;
    const { service } = operation;
    if (operation.kind === 'deregister-check') await this.#requireDispensable(service, operation.check);
    try {
      if (!(await this.#removeAsCaller(operation))) await this.#sendItems(operation, withNode);
    } catch (error) {
      if (!isDenied(error) || !isRegistration(operation)) throw error;
      const isNodeCheck = operation.kind === 'register-check' && service === '';
      if (await (isNodeCheck ? reports.ofNodeCheck(operation.check) : reports.ofService(service))) return;
      throw error;
    }
    if (reports.standInOf(service) !== undefined) await reports.ofService(service);
  }

  /** A floating check is defined by its placement, so its update needs nothing but the result. */
  #floatingResult(operation: Operation): FloatingResult | undefined {
    if (operation.kind !== 'register-check') return undefined;
    const { state } = this.#options;
    const { check: checkId, service: serviceId } = operation;
    const [check, placement] = [state.checks().get(checkId), state.service(serviceId)?.floating];
    if (check?.ServiceID !== serviceId || placement === undefined) return undefined;
    const { awaitedGateway, suspendedStatus } = state.check(checkId) ?? {};
    const wait = awaitedGateway === undefined ? suspendedStatus && { suspendedStatus } : { awaitedGateway };
    return {
      serviceId,
      generation: placement.generation,
      checkId,
      status: check.Status,
      output: check.Output,
      ...(wait && { wait }),
    };
  }

  /** @throws ConsulError 403 if removing the check would leave its instance without the results that it stands in for */
  async #requireDispensable(serviceId: string, checkId: string): Promise<void> {
    const isStandIn = () => this.#reports.standInOf(serviceId)?.CheckID === checkId;
    if (isStandIn()) await this.#reports.ofService(serviceId);
    if (isStandIn()) throw permissionDenied();
  }

  /**
   * Sends a removal with the token that requested it, so that the history names its owner. The servers authorize it
   * like that token's own request.
   *
   * @returns whether they accepted it. If not, the agent removes the entry under its own identity.
   * @throws ConsulError if no server responded
   */
  async #removeAsCaller(operation: Attributed): Promise<boolean> {
    const token = 'callerToken' in operation ? operation.callerToken : undefined;
    if (token === undefined || token === this.#ownToken()) return false;
    try {
      await this.#call(token, (call) => this.#write(operation, false, call));
      return true;
    } catch (error) {
      // Without `node:write`, the removal of an entry that the catalog lacks is refused instead of denied.
      if (outcomeOf(error) === 'failed') throw error;
      return false;
    }
  }

  async #sendItems(operation: Attributed, withNode: boolean): Promise<void> {
    const isMisnamed = operation.kind === 'register-service' && this.#misnamed.delete(operation.service);
    try {
      await this.#send(operation, withNode);
    } catch (error) {
      if (!isDenied(error) || !(withNode || isMisnamed)) throw error;
      // A service's token may write neither the node nor another service's entry, so the agent does that part.
      if (withNode) await this.#send({ kind: 'update-node' }, true).catch(ignoreDenial);
      if (isMisnamed) await this.#send({ kind: 'deregister-service', service: operation.service }, false);
      await this.#send(operation, false);
    }
  }

  #send(operation: Attributed, withNode: boolean): Promise<void> {
    return withAnyToken(this.#tokensOf(operation), (token) =>
      this.#call(token, (call) => this.#write(operation, withNode, call)),
    );
  }

  #sendResults(results: FloatingResult[]): Promise<readonly boolean[]> {
    const { backend, node } = this.#options;
    return this.#call(this.#ownToken(), (call) =>
      backend.write(floatingResults, { node: node().nodeName, results }, call),
    );
  }

  #sendReport(report: CheckReport): Promise<CheckReportOutcome> {
    return this.#call(this.#ownToken(), (call) =>
      this.#options.backend.write(catalogReportChecks, report, call),
    );
  }

  async #call<T>(token: string, send: (call: CallOptions) => Promise<T>): Promise<T> {
    const call = timedCall(this.#options.env.clock, this.#options.node().datacenter, token);
    try {
      return await send(call.options);
    } finally {
      call.release();
    }
  }

  async #write(operation: Attributed, withNode: boolean, options: CallOptions): Promise<void> {
    const call = { ...options, callerAddress: operation.callerAddress };
    const { backend, state } = this.#options;
    const node = this.#options.node();
    if (operation.kind === 'deregister-service') return this.#deregister(operation.service, call);
    if (operation.kind === 'deregister-check') {
      await backend.write(catalogDeregister, deregisterRequest(node, '', operation.check), call);
      return;
    }
    if (operation.kind === 'update-node') {
      await backend.write(catalogRegister, registerRequest(node, undefined, [], true), call);
      return;
    }
    const isService = operation.kind === 'register-service';
    const record = isService ? state.service(operation.service) : undefined;
    const checkIds = isService ? operation.checks : [operation.check];
    const checks = checkIds
      .flatMap((id) => state.checks().get(id) ?? [])
      .map((check) => this.#reports.shown(check));
    if (isService ? record === undefined : checks.length === 0) return;
    // Without the setting, a file can have given extended keys only to a sidecar, whose Meta was not validated.
    const isAccepted = record?.source === 'api' || this.#options.extendedMetaKeys;
    const fence = this.#fence(operation.service);
    const items: Item[] = checks.map(({ CheckID }) => ['check', CheckID]);
    if (record !== undefined) items.push(['service', operation.service]);
    const unsynced = items.flatMap((item) => state.unsynced.get(...item) ?? []);
    const repeated = fence ? [] : items.filter((item) => state.isRepeated(...item));
    const Repeats = repeated.map((item) => itemKey(...item));
    const request: RegisterRequest = {
      ...registerRequest(node, record?.service, checks, withNode, fence),
      ...(isAccepted && extendedKeys(record?.service.Meta).length > 0 && { IsMetaAccepted: true }),
      ...(Repeats.length > 0 && { Repeats }),
    };
    try {
      await backend.write(catalogRegister, request, call);
    } catch (error) {
      const removed = repeated.find((item) => messageOf(error).endsWith(DEREGISTERED + itemKey(...item)));
      if (removed !== undefined && this.#options.onDeregistered) {
        // It may have been registered again in the meantime.
        if (state.isRepeated(...removed)) this.#options.onDeregistered(...removed);
        return this.#write(operation, withNode, call);
      }
      throw error;
    }
    for (const item of unsynced) this.#options.onAcknowledged?.(item);
    if (record?.formerToken === undefined) return;
    await this.#options.onEditSynced(
      record,
      checkIds,
      await this.#restate(request, record.formerToken, call),
    );
  }

  async #deregister(serviceId: string, call: CallOptions): Promise<void> {
    const { backend, node, state } = this.#options;
    const request = deregisterRequest(node(), serviceId, '');
    await backend.write(
      catalogDeregister,
      state.reaped.has(serviceId) ? request : { ...request, IsRequested: true },
      call,
    );
  }

  /** Repeats an accepted registration with another token. @returns whether the servers accept that token too */
  async #restate(request: RegisterRequest, token: string, call: CallOptions): Promise<boolean> {
    const { backend, defaultToken } = this.#options;
    try {
      await backend.write(
        catalogRegister,
        { ...request, SkipNodeUpdate: true },
        { ...call, token: token || defaultToken() },
      );
      return true;
    } catch (error) {
      if (isDenied(error)) return false;
      throw error;
    }
  }

  #ownToken(): string {
    return this.#options.agentToken() || this.#options.defaultToken();
  }

  #fence(serviceId: string): FloatingFence | undefined {
    const placement = this.#options.state.service(serviceId)?.floating;
    return placement && { ServiceID: serviceId, Generation: placement.generation };
  }

  /** The tokens to try, in order. */
  #tokensOf(operation: Operation): readonly string[] {
    const { defaultToken, fileToken, state } = this.#options;
    const own = this.#ownToken();
    if (operation.kind !== 'register-service' && operation.kind !== 'register-check') return [own];
    const tokenOf = (item: CheckRecord | ServiceRecord | undefined): string =>
      item?.token || (item?.source === 'file' ? fileToken() : defaultToken());
    const service = state.service(operation.service);
    const check = operation.kind === 'register-check' ? state.check(operation.check) : undefined;
    // The check's own token was lost with its file.
    if (isPlaceholder(check)) return [tokenOf(service), own];
    const tokens = [tokenOf(check ?? service)];
    if (check?.updateToken) tokens.push(check.updateToken);
    // The registering token is the fallback for an agent whose own token lacks `node:write`.
    if (service?.floating !== undefined) return [own, ...tokens];
    // Maintenance mode outlasts the token of the operator who enabled it.
    if (check?.check.Type === 'maintenance') tokens.push(service === undefined ? own : tokenOf(service));
    return tokens;
  }
}

function itemsOf(operation: Exclude<Operation, { kind: 'update-node' }>): Item[] {
  if ('check' in operation) return [['check', operation.check]];
  const checks = 'checks' in operation ? operation.checks : [];
  return [['service', operation.service], ...checks.map((id): Item => ['check', id])];
}

/** An agent that may not update its node can still sync its services. */
function ignoreDenial(error: unknown): void {
  if (!isDenied(error)) throw error;
}

function timedCall(
  clock: Clock,
  datacenter: string,
  token: string,
): { readonly options: CallOptions; readonly release: () => void } {
  const controller = new AbortController();
  const timer = clock.setTimer(REQUEST_TIMEOUT_MS, () => controller.abort(new Error('request timed out')));
  return {
    options: { datacenter, token, signal: controller.signal, isInterruptible: true },
    release: () => timer.cancel(),
  };
}
