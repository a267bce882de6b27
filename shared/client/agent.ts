/** `/v1/agent`: the services and checks of one agent, or of all agents when called through a gateway. */

import type { AgentSelf, AgentService, Member } from '../model/agent.ts';
import type { HealthCheck } from '../model/catalog.ts';
import type { CheckRegistration, CheckUpdate, ServiceRegistration } from '../model/requests.ts';
import { explainTimedRefusal, maintenanceQuery } from '../model/timed-maintenance.ts';
import { type Calls, pathSegment } from './calls.ts';
import type { WriteOptions } from './transport.ts';

type Signal = Pick<WriteOptions, 'signal'>;

interface MaintenanceOptions extends Signal {
  /**
   * Ends maintenance after this many milliseconds. Maintenance that already has no end stays as it is. Consul and
   * releases before 0.10.0 refuse it with 400.
   */
  readonly forMs?: number;
}

export interface AgentServices {
  /** Returns the services keyed by ID. */
  list(filter?: string, options?: Signal): Promise<Record<string, AgentService>>;
  /**
   * Registers a service, replacing any with the same ID. `replacesChecks` removes existing checks that the
   * registration omits.
   */
  register(
    registration: ServiceRegistration,
    options?: Signal & { readonly replacesChecks?: boolean },
  ): Promise<void>;
  deregister(id: string, options?: Signal): Promise<void>;
  setMaintenance(id: string, isOn: boolean, reason?: string, options?: MaintenanceOptions): Promise<void>;
  /**
   * Reports that an instance may have crashed. It becomes critical if its port refuses connections.
   *
   * @throws RequestError 404 for an unknown ID, and 404 or 405 from Consul
   * @example
   * await client.agent.services.recheck('web-1');
   */
  recheck(id: string, options?: Signal): Promise<void>;
}

/** `pass`, `warn`, `fail` and `update` are for TTL checks; a note becomes the check's output. */
export interface AgentChecks {
  /** Returns the checks keyed by ID. */
  list(filter?: string, options?: Signal): Promise<Record<string, HealthCheck>>;
  register(registration: CheckRegistration, options?: Signal): Promise<void>;
  deregister(id: string, options?: Signal): Promise<void>;
  pass(id: string, note?: string, options?: Signal): Promise<void>;
  warn(id: string, note?: string, options?: Signal): Promise<void>;
  fail(id: string, note?: string, options?: Signal): Promise<void>;
  update(id: string, update: CheckUpdate, options?: Signal): Promise<void>;
}

/**
 * The agent that receives the request, or all agents through a gateway.
 *
 * @example
 * await client.agent.services.register({ Name: 'web', Address: '10.0.0.7', Check: { TTL: '30s' } });
 * await client.agent.checks.pass('service:web');
 */
export interface AgentClient {
  self(options?: Signal): Promise<AgentSelf>;
  members(options?: Signal): Promise<Member[]>;
  setMaintenance(isOn: boolean, reason?: string, options?: MaintenanceOptions): Promise<void>;
  readonly services: AgentServices;
  readonly checks: AgentChecks;
}

export function createAgentClient(calls: Calls): AgentClient {
  const { read } = calls;
  return {
    self: async (options) => (await read<AgentSelf>('/v1/agent/self', {}, options)).value,
    members: async (options) => (await read<Member[] | null>('/v1/agent/members', {}, options)).value ?? [],
    setMaintenance: (...request) => setMaintenance(calls, '/v1/agent/maintenance', ...request),
    services: agentServices(calls),
    checks: agentChecks(calls),
  };
}

function agentServices(calls: Calls): AgentServices {
  const { read, write } = calls;
  return {
    list: async (filter, options) =>
      (await read<Record<string, AgentService>>('/v1/agent/services', { filter }, options)).value,
    register: (registration, { replacesChecks = false, ...options } = {}) => {
      const query = { 'replace-existing-checks': replacesChecks };
      return write('PUT', '/v1/agent/service/register', query, registration, options);
    },
    deregister: (id, options) =>
      write('PUT', `/v1/agent/service/deregister/${pathSegment(id)}`, {}, undefined, options),
    setMaintenance: (id, ...request) =>
      setMaintenance(calls, `/v1/agent/service/maintenance/${pathSegment(id)}`, ...request),
    recheck: (id, options) =>
      write('PUT', `/v1/agent/service/recheck/${pathSegment(id)}`, {}, undefined, options),
  };
}

function setMaintenance(
  { write }: Calls,
  path: string,
  isOn: boolean,
  reason?: string,
  { forMs, ...options }: MaintenanceOptions = {},
): Promise<void> {
  const query = { ...maintenanceQuery(isOn, forMs), reason };
  return write<void>('PUT', path, query, undefined, options).catch(explainTimedRefusal);
}

function agentChecks({ read, write }: Calls): AgentChecks {
  const report = (verb: string) => (id: string, note?: string, options?: Signal) =>
    write<void>('PUT', `/v1/agent/check/${verb}/${pathSegment(id)}`, { note }, undefined, options);
  return {
    list: async (filter, options) =>
      (await read<Record<string, HealthCheck>>('/v1/agent/checks', { filter }, options)).value,
    register: (registration, options) => write('PUT', '/v1/agent/check/register', {}, registration, options),
    deregister: (id, options) =>
      write('PUT', `/v1/agent/check/deregister/${pathSegment(id)}`, {}, undefined, options),
    pass: report('pass'),
    warn: report('warn'),
    fail: report('fail'),
    update: (id, update, options) =>
      write('PUT', `/v1/agent/check/update/${pathSegment(id)}`, {}, update, options),
  };
}
