/** `/v1/agent/*` routes for agent status and control. Services, checks and health have their own files. */

import { badRequest, ConsulError, refused, toConsulError } from '../../../shared/errors.ts';
import { RESTART_HEADER } from '../../../shared/http/restart-header.ts';
import { type AgentSelf, BUILD_DATE, CONSUL_API_VERSION, Member } from '../../../shared/model/agent.ts';
import type { AGENT_OPERATIONS } from '../../../shared/model/api/agent-operations.ts';
import { filterInSteps } from '../../lib/filter/apply.ts';
import { runInTurns } from '../../lib/steps.ts';
import { memberJson, sortedByKey, sortedDeep } from '../agent-json.ts';
import { agentCaller, filterByAcl, permit } from '../authorize.ts';
import { hasToken, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handlers } from '../router.ts';
import { agentCheckHandlers } from './agent-checks.ts';
import { agentHealthHandlers } from './agent-health.ts';
import { holdService } from './agent-hold.ts';
import { agentServiceHandlers } from './agent-services.ts';
import { setAgentToken } from './agent-token.ts';
import { metricsStream, monitor } from './monitor.ts';
import { agentOf, done, emptyReply, maintenanceRequest } from './parts.ts';

export const agentHandlers: Handlers<keyof typeof AGENT_OPERATIONS> = {
  agentSelf: (request) => jsonReply(selfJson(agentOf(request).self()), request.isPretty),
  agentVersion: ({ isPretty }) => jsonReply(VERSION, isPretty),
  agentHost: async (request) => jsonReply(await agentOf(request).host(), request.isPretty),
  agentMembers: members,
  agentMetrics: metrics,
  agentMetricsStream: metricsStream,
  agentMonitor: monitor,
  agentMaintenance: nodeMaintenance,
  agentReload: async (request) => {
    const keys = await agentOf(request).reload();
    return { status: 200, headers: keys.length === 0 ? [] : [RESTART_HEADER, keys.join(', ')], body: '' };
  },
  agentReclaim: (request) => done(agentOf(request).reclaimOrphans(request.token())),
  async agentJoin(request) {
    await permit(request, 'agentJoin', undefined).catch((error: unknown) => {
      // A new server resolves no token until it has joined. Like a client agent without servers, it applies the default policy.
      const isUnresolved = toConsulError(error).code === 'no-leader' && !hasToken(request.token());
      if (!isUnresolved || request.context.config.acl.defaultPolicy !== 'allow') throw error;
    });
    return done(agentOf(request).join(request.rest, request.query.text('wan') !== ''));
  },
  agentLeave: (request) => done(agentOf(request).leave()),
  agentForceLeave: (request) => {
    const { query, rest } = request;
    return done(agentOf(request).forceLeave(rest, query.has('prune'), query.has('wan')));
  },
  agentToken: setAgentToken,
  agentServiceHold: holdService,
  ...agentServiceHandlers,
  ...agentCheckHandlers,
  ...agentHealthHandlers,
};

function selfJson({ DebugConfig, Member, Stats, Meta, ...self }: AgentSelf): AgentSelf {
  return {
    Config: self.Config,
    DebugConfig: sortedDeep(DebugConfig),
    Coord: self.Coord,
    Member: memberJson(Member),
    Stats: sortedDeep(Stats),
    Meta: sortedByKey(Meta),
  };
}

const VERSION = { SHA: '', BuildDate: BUILD_DATE, HumanVersion: CONSUL_API_VERSION, FIPS: '' };

const NO_SEGMENTS = 'Network segments are not supported in this version of Consul';

async function members(request: HttpRequest): Promise<Reply> {
  const isWan = request.query.text('wan') !== '';
  const segment = request.query.text('segment');
  if (segment !== '' && segment !== '_all') {
    if (isWan) throw badRequest('Cannot provide a segment with wan=true');
    throw refused(NO_SEGMENTS);
  }
  const list = agentOf(request).members(isWan);
  const { headers, items } = await filterByAcl(request, 'agentMembers', (list ?? []).map(memberJson));
  const matching = await runInTurns(filterInSteps(Member, request.query.text('filter'), items));
  return jsonReply(list === null ? null : matching, request.isPretty, headers);
}

function metrics(request: HttpRequest): Reply {
  const accept = request.header('accept') ?? '';
  const wantsPrometheus =
    request.query.text('format') === 'prometheus' ||
    /application\/openmetrics-text|text\/plain;version=0\.4\.0/.test(accept);
  if (!wantsPrometheus) return jsonReply(agentOf(request).metrics(), request.isPretty);
  const text = agentOf(request).prometheusMetrics();
  if (text === undefined) throw new ConsulError('refused', 415, PROMETHEUS_OFF);
  return { status: 200, headers: PROMETHEUS_HEADERS, body: text };
}

const PROMETHEUS_OFF = 'Prometheus is not enabled since its retention time is not positive';
const PROMETHEUS_HEADERS = ['Content-Type', 'text/plain; version=0.0.4; charset=utf-8'];

async function nodeMaintenance(request: HttpRequest): Promise<Reply> {
  const { enable, forMs, reason } = maintenanceRequest(request);
  const caller = await agentCaller(request);
  return emptyReply(await agentOf(request).setNodeMaintenance(caller, enable, reason, forMs));
}
