/** `/v1/operator/autopilot/*`: configuration and server health. */

import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { formatDurationMs, formatDurationNs } from '../../../shared/formats/durations.ts';
import {
  type AutopilotConfig,
  AutopilotServer,
  AutopilotSettings,
  type ServerHealth,
  type ServerHealthReport,
} from '../../../shared/model/autopilot.ts';
import type { Node } from '../../../shared/model/catalog.ts';
import { pickSchemaFields, type Uint64 } from '../../../shared/model/schema.ts';
import { asUint64 } from '../../lib/go-json.ts';
import {
  catalogListNodes,
  NO_MODIFIERS,
  operatorAutopilotGet,
  operatorAutopilotSet,
  operatorServerHealth,
} from '../../rpc/endpoints.ts';
import { NO_META, serveValue } from '../read.ts';
import { readOptions } from '../read-options.ts';
import { booleanReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes, write } from './parts.ts';

export const autopilotHandlers = {
  operatorAutopilot: (request: HttpRequest) =>
    serveValue(request, operatorAutopilotGet, {}, NO_META, (config) =>
      jsonReply(configJson(config), request.isPretty),
    ),
  operatorAutopilotSet: setConfiguration,
  operatorAutopilotHealth: (request: HttpRequest) =>
    serveValue(request, operatorServerHealth, {}, NO_META, (report) => healthReply(report, request.isPretty)),
  operatorAutopilotState: async (request: HttpRequest) => {
    const { options } = readOptions(request, NO_META);
    const { value: nodes } = await request.context.dependencies.backend.read(
      catalogListNodes,
      NO_MODIFIERS,
      options,
    );
    return serveValue(request, operatorServerHealth, {}, NO_META, (report) =>
      jsonReply(stateJson(report, nodes), request.isPretty),
    );
  },
};

async function setConfiguration(request: HttpRequest): Promise<Reply> {
  const failure = 'Error parsing autopilot config: ';
  const settings = decodeBytes(await request.jsonBody(), AutopilotSettings, failure);
  const cas = casOf(request);
  const isSet = await write(request, operatorAutopilotSet, { settings, ...(cas !== undefined && { cas }) });
  return booleanReply(isSet, request.isPretty);
}

/** Returns undefined without `?cas`. */
function casOf(request: HttpRequest): Uint64 | undefined {
  const given = request.query.get('cas');
  if (given === undefined) return undefined;
  const problem = !/^\d+$/.test(given)
    ? 'invalid syntax'
    : BigInt(given) >= 1n << 64n
      ? 'value out of range'
      : undefined;
  if (problem !== undefined)
    throw badRequest(
      `Error parsing cas value: strconv.ParseUint: parsing ${JSON.stringify(given)}: ${problem}`,
    );
  return asUint64(BigInt(given));
}

function configJson(config: AutopilotConfig): Record<string, unknown> {
  return {
    ...config,
    LastContactThreshold: formatDurationNs(config.LastContactThreshold),
    ServerStabilizationTime: formatDurationNs(config.ServerStabilizationTime),
  };
}

/**
 * Responds with 429 if a server is unhealthy. That response is text/plain, because Consul writes the status
 * before it sets Content-Type.
 */
function healthReply(report: ServerHealthReport, pretty: boolean): Reply {
  const servers = report.Servers.map((server) => {
    const times = { LastContact: lastContact(server), StableSince: stableSince(server) };
    return pickSchemaFields<AutopilotServer>(AutopilotServer, { ...server, ...times });
  });
  const { FailureTolerance, Healthy } = report;
  const body = { Healthy, FailureTolerance, Servers: servers.length === 0 ? null : servers };
  const reply = jsonReply(body, pretty);
  if (Healthy) return reply;
  return { ...reply, status: 429, headers: ['Content-Type', 'text/plain; charset=utf-8'] };
}

function stateJson(report: ServerHealthReport, nodes: readonly Node[]): Record<string, unknown> {
  const leader = report.Servers.find((server) => server.Leader);
  if (leader === undefined) throw new ConsulError('no-leader', 500, 'No cluster leader');
  const voters = report.Servers.filter((server) => server.Voter);
  const others = voters.filter((server) => server !== leader);
  const replicas = report.Servers.filter((server) => server.ReadReplica);
  return {
    Healthy: report.Healthy,
    FailureTolerance: report.FailureTolerance,
    OptimisticFailureTolerance: report.FailureTolerance,
    Servers: Object.fromEntries(
      [...report.Servers]
        .sort((a, b) => (a.ID < b.ID ? -1 : 1))
        .map((server) => [
          server.ID,
          stateOf(
            server,
            nodes.find(({ ID }) => ID === server.ID),
          ),
        ]),
    ),
    Leader: leader.ID,
    Voters: [leader, ...others].map((server) => server.ID),
    ...(replicas.length > 0 && { ReadReplicas: replicas.map((server) => server.ID) }),
  };
}

function stateOf(server: ServerHealth, node: Node | undefined): Record<string, unknown> {
  return {
    ID: server.ID,
    Name: server.Name,
    Address: server.Address,
    NodeStatus: server.SerfStatus,
    Version: server.Version,
    LastContact: lastContact(server),
    LastTerm: server.LastTerm,
    LastIndex: server.LastIndex,
    Healthy: server.Healthy,
    StableSince: stableSince(server),
    ReadReplica: server.ReadReplica,
    Status: server.Leader ? 'leader' : server.Voter ? 'voter' : 'non-voter',
    Meta: node?.Meta ?? null,
    NodeType: server.ReadReplica ? 'read-replica' : 'voter',
  };
}

function lastContact({ LastContactMs, Leader }: ServerHealth): string {
  if (Leader) return '0s';
  return typeof LastContactMs === 'number' ? formatDurationMs(LastContactMs) : '-1ns';
}

/** Truncated to seconds. */
function stableSince({ StableSinceMs }: ServerHealth): string {
  return `${new Date(StableSinceMs).toISOString().slice(0, 19)}Z`;
}
