/** The operations that an agent handles locally: `/v1/agent/*`. */

import {
  AgentMetrics,
  AgentSelf,
  AgentService,
  AgentServiceHealth,
  AgentTokenRequest,
  AgentVersion,
  Member,
} from '../agent.ts';
import { HealthCheck } from '../catalog.ts';
import { CheckRegistration, CheckUpdate, ServiceDefinition } from '../definitions.ts';
import { InstanceDefinition } from '../instance-definition.ts';
import { anything, listOf, mapOf, orNull } from '../schema.ts';
import { ServicePatch } from '../service-patch.ts';
import { ACLS_DISABLED, extension, get, MISSING, PLAIN_TEXT, patch, put } from './operation.ts';

const HEALTH = { otherwise: { 429: 'Warning.', 503: 'Critical, or in maintenance.', ...MISSING } };

const MODIFIED = { 409: "`cas` is not the `Version` of the service's definition." };

export const AGENT_OPERATIONS = {
  agentSelf: get(
    ['/v1/agent/self', 'any-agent'],
    'no-store',
    "The agent's configuration and state.",
    AgentSelf,
  ),
  agentVersion: get(['/v1/agent/version', 'any-agent'], 'storable', 'The Consul API version.', AgentVersion),
  agentHost: get(
    ['/v1/agent/host', 'any-agent'],
    'no-store',
    "The host's memory, CPU and disk information.",
    mapOf(anything()),
  ),
  agentMembers: get(
    ['/v1/agent/members', 'any-agent'],
    'storable',
    'The members of the gossip pool.',
    orNull(listOf(Member)),
    ['wan', 'segment', 'filter'],
  ),
  agentMetrics: get(['/v1/agent/metrics', 'any-agent'], 'storable', "The agent's metrics.", AgentMetrics, [
    'format',
  ]),
  agentMetricsStream: get(
    ['/v1/agent/metrics/stream', 'any-agent'],
    'no-store',
    "Streams the agent's metrics every ten seconds.",
    AgentMetrics,
    [],
    { isEndless: true },
  ),
  agentMonitor: get(
    ['/v1/agent/monitor', 'any-agent'],
    'no-store',
    "Streams the agent's log.",
    PLAIN_TEXT,
    ['loglevel', 'logjson'],
    { isEndless: true },
  ),
  agentMaintenance: put(
    ['/v1/agent/maintenance', 'node-maintenance'],
    'no-key',
    'Enables or disables maintenance mode for the node.',
    undefined,
    ['enable', 'reason', 'for'],
  ),
  agentReload: put(
    ['/v1/agent/reload', 'every-agent'],
    'no-key',
    'Reloads the configuration files. The response header `X-Proconsul-Restart-Required` lists the changed keys that need a restart.',
  ),
  agentReclaim: extension(
    put(
      ['/v1/agent/reclaim', 'every-agent'],
      'no-key',
      "Registers the floating services that the agent keeps from a lost cluster, with the caller's permissions.",
    ),
  ),
  agentJoin: put(
    ['/v1/agent/join/{address}', 'any-agent'],
    'no-key',
    'Joins the cluster of another agent.',
    undefined,
    ['wan'],
  ),
  agentLeave: put(
    ['/v1/agent/leave', 'named-agent'],
    'no-key',
    'Leaves the cluster gracefully and stops the agent.',
  ),
  agentForceLeave: put(
    ['/v1/agent/force-leave/{node}', 'any-agent'],
    'no-key',
    'Marks a failed member as left.',
    undefined,
    ['prune', 'wan'],
  ),
  agentToken: put(
    ['/v1/agent/token/{kind}', 'every-agent'],
    'no-key',
    'Sets a token that the agent uses.',
    undefined,
    [],
    {
      body: AgentTokenRequest,
      otherwise: ACLS_DISABLED,
    },
  ),
  agentServices: get(
    ['/v1/agent/services', 'merge-lists'],
    'storable',
    'Services of the agent by ID.',
    mapOf(AgentService),
    ['filter'],
  ),
  agentDefinitions: extension(
    get(
      ['/v1/agent/definitions', 'merge-definitions'],
      'no-store',
      "Definitions of the agent's own services, keyed by `node/ID`.",
      mapOf(InstanceDefinition),
      ['service-id'],
    ),
  ),
  agentService: get(
    ['/v1/agent/service/{serviceId}', 'service-owner'],
    'storable',
    'One service of the agent.',
    AgentService,
    ['hash', 'wait'],
    { otherwise: MISSING },
  ),
  agentServiceHold: extension(
    get(
      ['/v1/agent/service/hold/{serviceId}', 'service-owner'],
      'no-store',
      'Stays open, and rechecks the service when the caller disconnects.',
      { bytes: 'text/event-stream' },
      [],
      {
        otherwise: { ...MISSING, 503: 'There are too many held requests.' },
        isEndless: true,
        isNested: true,
      },
    ),
  ),
  agentServiceRegister: put(
    ['/v1/agent/service/register', 'register-service'],
    'floating-key',
    'Registers a service.',
    undefined,
    ['replace-existing-checks', 'cas', 'restored'],
    { body: ServiceDefinition, otherwise: MODIFIED },
  ),
  agentServicePatch: extension(
    patch(
      ['/v1/agent/service/{serviceId}', 'patch-service'],
      'floating-key',
      "Changes a service's tags, Meta, address, port or weights, and keeps everything else.",
      undefined,
      ['add-tag', 'remove-tag'],
      {
        body: ServicePatch,
        otherwise: {
          ...MISSING,
          409: 'A configuration file, Docker or Nomad manages the service, or a check cannot move with it.',
        },
      },
    ),
  ),
  agentServiceDeregister: put(
    ['/v1/agent/service/deregister/{serviceId}', 'remove-service'],
    'floating-key',
    'Deregisters a service and its checks.',
    undefined,
    ['cas'],
    { otherwise: MODIFIED },
  ),
  agentServiceMaintenance: put(
    ['/v1/agent/service/maintenance/{serviceId}', 'service-owner'],
    'floating-key',
    'Enables or disables maintenance mode for a service.',
    undefined,
    ['enable', 'reason', 'for'],
    { otherwise: MISSING },
  ),
  agentServiceRecheck: extension(
    put(
      ['/v1/agent/service/recheck/{serviceId}', 'recheck'],
      'idempotent',
      "Probes an instance's port and runs its checks now, so that a crashed instance leaves discovery at once.",
      undefined,
      ['hold'],
      { otherwise: MISSING, isNested: true },
    ),
  ),
  agentChecks: get(
    ['/v1/agent/checks', 'merge-lists'],
    'storable',
    'Checks of the agent by ID.',
    mapOf(HealthCheck),
    ['filter'],
  ),
  agentCheckRegister: put(
    ['/v1/agent/check/register', 'register-check'],
    'floating-key',
    'Registers a check.',
    undefined,
    [],
    {
      body: CheckRegistration,
    },
  ),
  agentCheckDeregister: put(
    ['/v1/agent/check/deregister/{check}', 'remove-check'],
    'floating-key',
    'Deregisters a check.',
  ),
  agentCheckPass: put(
    ['/v1/agent/check/pass/{check}', 'heartbeat'],
    'idempotent',
    'Sets a TTL check to passing.',
    undefined,
    ['note', 'watch-port'],
  ),
  agentCheckWarn: put(
    ['/v1/agent/check/warn/{check}', 'heartbeat'],
    'idempotent',
    'Sets a TTL check to warning.',
    undefined,
    ['note', 'watch-port'],
  ),
  agentCheckFail: put(
    ['/v1/agent/check/fail/{check}', 'heartbeat'],
    'idempotent',
    'Sets a TTL check to critical.',
    undefined,
    ['note'],
  ),
  agentCheckUpdate: put(
    ['/v1/agent/check/update/{check}', 'heartbeat'],
    'idempotent',
    'Sets the status and output of a TTL check.',
    undefined,
    ['watch-port'],
    {
      body: CheckUpdate,
    },
  ),
  agentHealthById: get(
    ['/v1/agent/health/service/id/{serviceId}', 'service-owner'],
    'storable',
    'The health of a local service instance, also reflected in the HTTP status.',
    AgentServiceHealth,
    ['format'],
    HEALTH,
  ),
  agentHealthByName: get(
    ['/v1/agent/health/service/name/{service}', 'merge-health'],
    'storable',
    'The health of all local instances of a service. The HTTP status reflects the worst one.',
    listOf(AgentServiceHealth),
    ['format'],
    { ...HEALTH, looksUp: 'service' },
  ),
};
