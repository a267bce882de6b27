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
import { anything, listOf, mapOf, orNull } from '../shape.ts';
import { get, MISSING, put, TOKEN_NEEDED, WORDS } from './operation.ts';

const HEALTH = { otherwise: { 429: 'Warning.', 503: 'Critical, or in maintenance.', ...MISSING } };

export const AGENT_OPERATIONS = {
  agentSelf: get('/v1/agent/self', 'What the agent is and how it is set up.', AgentSelf),
  agentVersion: get('/v1/agent/version', 'The level of the API.', AgentVersion),
  agentHost: get('/v1/agent/host', 'Memory, processors and disk of its machine.', mapOf(anything())),
  agentMembers: get('/v1/agent/members', 'Members of its gossip pool.', orNull(listOf(Member)), [
    'wan',
    'segment',
    'filter',
  ]),
  agentMetrics: get('/v1/agent/metrics', 'Its counters.', AgentMetrics, ['format']),
  agentMetricsStream: get(
    '/v1/agent/metrics/stream',
    'Its counters every ten seconds, without end.',
    AgentMetrics,
  ),
  agentMonitor: get('/v1/agent/monitor', 'Its log as it is written, without end.', WORDS, [
    'loglevel',
    'logjson',
  ]),
  agentMaintenance: put('/v1/agent/maintenance', 'Takes the node out of service, or back.', undefined, [
    'enable',
    'reason',
  ]),
  agentReload: put('/v1/agent/reload', 'Reads the configuration files again.'),
  agentJoin: put('/v1/agent/join/{address}', 'Joins the pool of another agent.', undefined, ['wan']),
  agentLeave: put('/v1/agent/leave', 'Leaves the pool and ends the agent.'),
  agentForceLeave: put('/v1/agent/force-leave/{node}', 'Declares a failed member gone.', undefined, [
    'prune',
    'wan',
  ]),
  agentToken: put('/v1/agent/token/{kind}', 'Sets a token that the agent uses.', undefined, [], {
    body: AgentTokenRequest,
    otherwise: TOKEN_NEEDED,
  }),
  agentServices: get('/v1/agent/services', 'Services of the agent by ID.', mapOf(AgentService), ['filter']),
  agentService: get(
    '/v1/agent/service/{serviceId}',
    'One service of the agent.',
    AgentService,
    ['hash', 'wait'],
    { otherwise: MISSING },
  ),
  agentServiceRegister: put(
    '/v1/agent/service/register',
    'Registers a service.',
    undefined,
    ['replace-existing-checks'],
    { body: ServiceDefinition },
  ),
  agentServiceDeregister: put(
    '/v1/agent/service/deregister/{serviceId}',
    'Removes a service and its checks.',
  ),
  agentServiceMaintenance: put(
    '/v1/agent/service/maintenance/{serviceId}',
    'Takes a service out of service, or back.',
    undefined,
    ['enable', 'reason'],
    { otherwise: MISSING },
  ),
  agentChecks: get('/v1/agent/checks', 'Checks of the agent by ID.', mapOf(HealthCheck), ['filter']),
  agentCheckRegister: put('/v1/agent/check/register', 'Registers a check.', undefined, [], {
    body: CheckRegistration,
  }),
  agentCheckDeregister: put('/v1/agent/check/deregister/{check}', 'Removes a check.'),
  agentCheckPass: put('/v1/agent/check/pass/{check}', 'A TTL check passes.', undefined, ['note']),
  agentCheckWarn: put('/v1/agent/check/warn/{check}', 'A TTL check warns.', undefined, ['note']),
  agentCheckFail: put('/v1/agent/check/fail/{check}', 'A TTL check fails.', undefined, ['note']),
  agentCheckUpdate: put('/v1/agent/check/update/{check}', 'State and output of a TTL check.', undefined, [], {
    body: CheckUpdate,
  }),
  agentHealthById: get(
    '/v1/agent/health/service/id/{serviceId}',
    'Health of one service of the agent; the status says it too.',
    AgentServiceHealth,
    ['format'],
    HEALTH,
  ),
  agentHealthByName: get(
    '/v1/agent/health/service/name/{service}',
    'Health of all instances of a service of the agent; the status is that of the worst.',
    listOf(AgentServiceHealth),
    ['format'],
    HEALTH,
  ),
};
