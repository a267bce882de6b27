/** `/v1/agent/health/service/*`: one local service's health as a status code that a load balancer understands. */

import { refused } from '../../../shared/errors.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { ListedInstance } from '../../rpc/virtual-agent-messages.ts';
import { agentService, apiCheck } from '../agent-json.ts';
import { permit } from '../authorize.ts';
import { headerText, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { agentOf, withoutNamespaces } from './parts.ts';
import { refuseOtherHosts } from './searches.ts';
import { isVirtual } from './virtual-agent.ts';
import { allInstances, readInstance, withRecentOutputs } from './virtual-agent-reads.ts';

type Aggregate = 'passing' | 'warning' | 'critical' | 'maintenance';

const STATUS_CODES: Readonly<Record<Aggregate, number>> = {
  passing: 200,
  warning: 429,
  critical: 503,
  maintenance: 503,
};

/** In increasing order of severity. */
const SEVERITY: readonly Aggregate[] = ['passing', 'warning', 'critical', 'maintenance'];

export const agentHealthHandlers = withoutNamespaces({
  agentHealthById: byId,
  agentHealthByName: (request) => agentOf(request).previousRelease.list(request, () => byName(request)),
});

async function byId(request: HttpRequest): Promise<Reply> {
  const id = request.rest;
  if (id === '') throw refused('Missing serviceID');
  const notFound = () =>
    missing(request, `ServiceId ${id} not found`, {
      AggregatedStatus: 'critical',
      Service: null,
      Checks: null,
    });
  const show = (instance: ListedInstance) => {
    const entry = healthOf(request, instance);
    return healthReply(request, entry.AggregatedStatus, entry);
  };
  if (isVirtual(request))
    return readInstance(request, id, {
      missing: notFound,
      show: async ({ checks, service }) =>
        show({ service, checks: checks.map(await withRecentOutputs(request)) }),
    });
  const service = agentOf(request).services().get(id);
  if (service === undefined) return notFound();
  await permit(request, 'agentHealthById', service.Service);
  refuseOtherHosts(request, 'service', id);
  const [instance] = ownInstances(request, [service]);
  return instance === undefined ? notFound() : show(instance);
}

async function byName(request: HttpRequest): Promise<Reply> {
  const name = request.rest;
  if (name === '') throw refused('Missing service Name');
  await permit(request, 'agentHealthByName', name);
  const own = () =>
    ownInstances(
      request,
      [...agentOf(request).services().values()].filter((each) => each.Service === name),
    );
  const entries = (isVirtual(request) ? await allInstances(request, name) : own()).map((each) =>
    healthOf(request, each),
  );
  if (entries.length === 0) return missing(request, `ServiceName ${name} Not Found`, []);
  return healthReply(request, worst(entries.map((entry) => entry.AggregatedStatus)), entries);
}

function missing(request: HttpRequest, reason: string, body: unknown): Reply {
  return wantsText(request)
    ? plainReply(404, reason)
    : withReason(jsonReply(body, request.isPretty, [], 404), reason);
}

interface ServiceHealth {
  readonly AggregatedStatus: Aggregate;
  readonly Service: unknown;
  readonly Checks: unknown[];
}

/** Each service with its own checks and those of the node. */
function ownInstances(request: HttpRequest, services: readonly Service[]): ListedInstance[] {
  const byId = new Map(services.map((service) => [service.ID, { service, checks: [] as HealthCheck[] }]));
  for (const check of agentOf(request).checks().values())
    if (check.ServiceID === '') for (const { checks } of byId.values()) checks.push(check);
    else byId.get(check.ServiceID)?.checks.push(check);
  return [...byId.values()];
}

function healthOf(request: HttpRequest, { checks, service }: ListedInstance): ServiceHealth {
  return {
    AggregatedStatus: worst(checks.map(severityOf)),
    Service: agentService(service, request.context.config.datacenter),
    Checks: checks.map(apiCheck),
  };
}

function severityOf(check: HealthCheck): Aggregate {
  const isMaintenance =
    check.CheckID === '_node_maintenance' || check.CheckID.startsWith('_service_maintenance:');
  if (isMaintenance) return 'maintenance';
  return check.Status === 'passing' || check.Status === 'warning' ? check.Status : 'critical';
}

function worst(statuses: readonly Aggregate[]): Aggregate {
  const ranks = statuses.map((status) => SEVERITY.indexOf(status));
  return SEVERITY[Math.max(0, ...ranks)] ?? 'critical';
}

function healthReply(request: HttpRequest, status: Aggregate, body: unknown): Reply {
  const code = STATUS_CODES[status];
  if (wantsText(request)) return plainReply(code, status);
  return withReason(jsonReply(body, request.isPretty, [], code), status);
}

function wantsText(request: HttpRequest): boolean {
  if (request.header('accept')?.startsWith('text/plain')) return true;
  return request.query.text('format') === 'text';
}

function plainReply(status: number, text: string): Reply {
  return withReason({ status, headers: ['Content-Type', 'text/plain'], body: text }, text);
}

function withReason(reply: Reply, reason: string): Reply {
  return { ...reply, headers: [...reply.headers, 'X-Consul-Reason', headerText(reason)] };
}
