/** Registers container instances as the agent's own services, which it persists and anti-entropy syncs. */

import type { Clock } from '../../../../shared/env.ts';
import { ConsulError, messageOf, systemCodeOf } from '../../../../shared/errors.ts';
import { changedFields, DOCKER_OWNER, OWNER_KEY } from '../../../../shared/instances/canonical-definition.ts';
import { definitionProblem } from '../../../../shared/instances/validation.ts';
import { checksOf, type ServiceDefinition } from '../../../../shared/model/definitions.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import { remainingMs } from '../../../../shared/model/timed-maintenance.ts';
import { authorizationError, TRUSTED, writing } from '../../../acl/caller.ts';
import type { CallerResolver } from '../../../acl/caller-resolver.ts';
import { isUnresolved } from '../../../acl/remote-tokens.ts';
import type { AgentCaller } from '../../../http/agent-api.ts';
import type { CheckResult } from '../../checks/types.ts';
import type { LocalAgent } from '../../registrar/types.ts';
import type { Entry, Postponement, Refusals, Target, Write } from '../reconciler.ts';
import { type ContainerInstance, type Identity, labelCheckId, mirrorCheckId } from './container-instances.ts';
import {
  type Handover,
  handovers,
  identityOf,
  isSameIdentity,
  resumed,
  withIdentity,
  withoutIdentity,
} from './instance-identity.ts';

const HEARTBEAT_INTERVAL_MS = 3_600_000;
/** The health of an instance that stays registered only so that its maintenance mode is not lost. */
const HELD = {
  status: 'critical',
  output: 'The container has stopped or no longer offers this port',
} as const;

const NO_SERVER: Postponement = { error: 'waiting for a server to resolve docker.token', isNotice: true };

export interface LocalEntry extends Entry {
  readonly own: InstanceDefinition | undefined;
}

export interface AgentServicesOptions {
  readonly local: LocalAgent;
  readonly callers: CallerResolver;
  readonly token: () => string;
  readonly clock: Clock;
  /** Whether Docker still has this container, running or not. */
  readonly exists: (containerId: string) => boolean;
}

/** The state that this process last wrote for an instance. */
interface Written {
  /** Undefined until it has been registered. A persisted service may have an earlier token. */
  token?: string;
  run?: string;
  identity?: Identity;
  output?: string;
  reportedAtMs?: number;
}

type LocalWrite = Write<ContainerInstance, LocalEntry>;

export class AgentServices implements Target<ContainerInstance, LocalEntry> {
  readonly #options: AgentServicesOptions;
  readonly #written = new Map<string, Written>();
  /** Service IDs from before the agent's start that match no container yet. They stay registered until all are inspected. */
  #unexplained: Set<string> | undefined;

  constructor(options: AgentServicesOptions) {
    this.#options = options;
  }

  /** Forgets the instances that are no longer declared. @param isComplete whether all containers are known */
  retain(instances: readonly ContainerInstance[], isComplete: boolean): void {
    const ids = new Set(instances.map(({ id }) => id));
    this.#unexplained = isComplete
      ? new Set()
      : (this.#unexplained ?? new Set(this.#options.local.services().keys())).difference(ids);
    for (const id of this.#written.keys()) if (!ids.has(id)) this.#written.delete(id);
  }

  /** Their instances stay registered while they are stopped, because maintenance mode is part of the registration. */
  containersInMaintenance(): string[] {
    return [...this.#options.local.services().keys()].flatMap(
      (id) => this.#inMaintenance(id)?.containerId ?? [],
    );
  }

  async read(): Promise<LocalEntry[]> {
    return Array.from(this.#options.local.services().keys(), (id) => {
      const own = this.#own(id);
      return { id, isOwn: own !== undefined, own };
    });
  }

  isSame(wanted: ContainerInstance, present: LocalEntry): boolean {
    return this.#isRegistered({ wanted, present }) && this.#isReported(wanted);
  }

  /** For instances from before the agent's start, while no listing of containers explains them. Never rejects. */
  async reportProbed(results: ReadonlyMap<string, CheckResult>): Promise<void> {
    const changed = Array.from(results, ([id, health]) => ({ id, health })).filter(
      (each) => !this.#isReported(each),
    );
    // The next round repeats a report that has failed.
    await refusalsOf(changed, (each) => this.#report(each));
  }

  async write(writes: readonly LocalWrite[]): Promise<Refusals<LocalWrite>> {
    // Health comes first, because it needs no server to resolve the token.
    await Promise.all(writes.filter(hasSameDefinition).map(({ wanted }) => this.#report(wanted)));
    const unregistered = writes.filter((write) => !this.#isRegistered(write));
    const refusals =
      unregistered.length === 0 ? new Map<LocalWrite, string>() : await this.#registerAll(unregistered);
    // The entry describes a container that no longer exists in this form.
    await this.remove(
      [...refusals.keys()].flatMap((write) => (hasSameDefinition(write) ? [] : (write.present ?? []))),
    );
    return refusals;
  }

  remove(entries: readonly LocalEntry[]): Promise<Refusals<LocalEntry>> {
    const { local, exists } = this.#options;
    return refusalsOf(entries, async ({ id }) => {
      if (this.#own(id) === undefined || this.#unexplained?.has(id)) return;
      const held = this.#inMaintenance(id);
      if (held !== undefined && exists(held.containerId) && !this.#isRenamed(id, held))
        await this.#report({ id, health: HELD });
      else await local.deregisterService(this.#agentCaller(), id);
    });
  }

  /** @returns undefined unless the instance is in maintenance mode */
  #inMaintenance(id: string): Identity | undefined {
    const own = this.#own(id);
    return own?.Maintenance ? identityOf(own) : undefined;
  }

  /** Whether the port of an obsolete instance is registered under another ID. */
  #isRenamed(formerId: string, identity: Identity): boolean {
    return [...this.#written].some(
      ([id, written]) => id !== formerId && isSameIdentity(identity, written.identity),
    );
  }

  #own(id: string): InstanceDefinition | undefined {
    return ownDefinition(this.#options.local, id);
  }

  #isReported({ id, health }: Pick<ContainerInstance, 'id' | 'health'>): boolean {
    const { output, reportedAtMs = Number.NEGATIVE_INFINITY } = this.#written.get(id) ?? {};
    return (
      this.#options.local.checks().get(mirrorCheckId(id))?.Status === health.status &&
      output === health.output &&
      this.#options.clock.monotonicMs() - reportedAtMs < HEARTBEAT_INTERVAL_MS
    );
  }

  #isRegistered(write: LocalWrite): boolean {
    const { token, run } = this.#written.get(write.wanted.id) ?? {};
    return token === this.#options.token() && run === write.wanted.run && hasSameDefinition(write);
  }

  async #registerAll(writes: readonly LocalWrite[]): Promise<Refusals<LocalWrite>> {
    const token = this.#options.token();
    try {
      const caller = { ...(await this.#options.callers(token)), token };
      const { local } = this.#options;
      const owned = [...local.services().keys()].flatMap((id) => this.#own(id) ?? []);
      const renamed = handovers(
        writes.map(({ wanted }) => wanted),
        owned,
        local.checks(),
      );
      const register = (write: LocalWrite) => this.#register(write, caller, renamed.get(write.wanted.id));
      const refusals = await refusalsOf(writes, register);
      return isUnresolved(caller) ? new Map(refusals.keys().map((write) => [write, NO_SERVER])) : refusals;
    } catch (error) {
      if (!(error instanceof ConsulError) || error.status !== 403) throw error;
      // A server knows no token until it has loaded its state.
      return new Map(writes.map((write) => [write, { error: `docker.token: ${error.message}` }]));
    }
  }

  async #register(
    { wanted, present }: LocalWrite,
    caller: AgentCaller,
    handover: Handover | undefined,
  ): Promise<void> {
    const { local } = this.#options;
    const { id, definition, identity, run } = wanted;
    const problem =
      authorizationError(caller, [writing('service', definition.Name)])?.message ??
      definitionProblem(definition) ??
      this.#obstacle({ wanted, present });
    if (problem !== undefined) throw new Error(problem);
    // The agent distinguishes IDs by case, and the catalog does not. After a handover, the ID's state is another port's.
    if (present !== undefined && (present.id !== id || handover !== undefined))
      await local.deregisterService(caller, present.id);
    const register = (registered: ServiceDefinition) => {
      // A conditional registration keeps maintenance mode.
      const cas = this.#own(id)?.Version;
      const options = { source: 'api', replaceExistingChecks: true, cas } as const;
      return local.registerService(
        caller,
        { ...withIdentity(registered, identity), Token: caller.token },
        options,
      );
    };
    if (handover !== undefined) {
      // The catalog has the new ID in its former state before it loses the old one.
      await register(resumed(wanted, handover));
      await this.#takeOver(wanted, handover, caller);
    }
    await register(definition);
    this.#record(id, { token: caller.token, run, identity });
    await this.#report(wanted);
  }

  /** The registration that follows syncs the outputs, which would otherwise wait for `check_update_interval`. */
  async #takeOver(
    wanted: ContainerInstance,
    { maintenance, maintenanceEnd, check }: Handover,
    caller: AgentCaller,
  ): Promise<void> {
    const { clock, local } = this.#options;
    const forMs = maintenanceEnd === undefined ? undefined : remainingMs(maintenanceEnd, clock.nowMs());
    if (maintenance !== '')
      await local.setServiceMaintenance(caller, wanted.id, true, maintenance, false, forMs);
    await this.#report(wanted);
    // Only a reported status is persisted.
    if (check?.Type === 'ttl' && (check.Status === 'passing' || check.Status === 'warning'))
      await local.updateTtl(caller, labelCheckId(wanted.id), check.Status, check.Output);
  }

  #obstacle({ wanted: { id, definition, run }, present }: LocalWrite): string | undefined {
    const { local } = this.#options;
    // It may have been registered while the token was being resolved.
    if (local.services().has(id) && this.#own(id) === undefined)
      return `the ID ${id} is in use by another source`;
    const checks = checksOf(definition);
    const ids = new Set(checks.map(({ CheckID = '' }) => CheckID.toLowerCase()));
    for (const { CheckID, ServiceID } of local.checks().values())
      if (ServiceID !== present?.id && ids.has(CheckID.toLowerCase()))
        return `the check ID ${CheckID} is in use`;
    const wasReaped =
      present === undefined &&
      this.#written.get(id)?.run === run &&
      checks.some(({ DeregisterCriticalServiceAfter }) => DeregisterCriticalServiceAfter !== undefined);
    return wasReaped ? `${id} was deregistered, and returns when the container is restarted` : undefined;
  }

  async #report({ id, health: { status, output } }: Pick<ContainerInstance, 'id' | 'health'>): Promise<void> {
    await this.#options.local.updateTtl(this.#agentCaller(), mirrorCheckId(id), status, output);
    this.#record(id, { output, reportedAtMs: this.#options.clock.monotonicMs() });
  }

  #record(id: string, written: Written): void {
    this.#written.set(id, { ...this.#written.get(id), ...written });
  }

  /** For changes to instances that the token was allowed to register. The servers still check the token. */
  #agentCaller(): AgentCaller {
    return { ...TRUSTED, token: this.#options.token() };
  }
}

/** @returns undefined unless Docker registration owns the service. A file may carry its owner key too. */
export function ownDefinition(local: LocalAgent, id: string): InstanceDefinition | undefined {
  const own =
    local.services().get(id)?.Meta?.[OWNER_KEY] === DOCKER_OWNER ? local.ownDefinition(id) : undefined;
  return own?.Source === 'api' ? own : undefined;
}

function hasSameDefinition({ wanted, present }: LocalWrite): boolean {
  return (
    present?.own !== undefined &&
    changedFields(withoutIdentity(present.own.Definition), wanted.definition).length === 0
  );
}

/** A disk error only postpones an item. */
async function refusalsOf<T>(items: readonly T[], write: (item: T) => Promise<void>): Promise<Refusals<T>> {
  const refusals = new Map<T, string | Postponement>();
  const reasonOf = (error: unknown) =>
    systemCodeOf(error) === undefined ? messageOf(error) : { error: messageOf(error) };
  await Promise.all(
    items.map((item) => write(item).catch((error: unknown) => refusals.set(item, reasonOf(error)))),
  );
  return refusals;
}
