/** `/v1/agent/services`, `/v1/agent/service/*`: the services of this agent, or of the virtual agent. */

import { hash } from 'node:crypto';
import { isNomadId, unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { invalidPort, isPortInRange } from '../../../shared/catalog/service-ports.ts';
import { until } from '../../../shared/env.ts';
import { badRequest, ConsulError, notFound } from '../../../shared/errors.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { requireAddressable } from '../../../shared/http/id-paths.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { durationRefusal, mistakesOf, patchWarnings } from '../../../shared/instances/mistakes.ts';
import { movesInstance, requireChecksToFollow } from '../../../shared/instances/right-machine.ts';
import { Service } from '../../../shared/model/catalog.ts';
import { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { ServicePatch } from '../../../shared/model/service-patch.ts';
import { AclFilter } from '../../acl/caller.ts';
import { compileFilter, matchingItems } from '../../lib/filter/apply.ts';
import { runInTurns } from '../../lib/steps.ts';
import { catalogServiceNodes } from '../../rpc/endpoints.ts';
import { visibleDefinition } from '../../rpc/visible.ts';
import { agentService, inKeyOrder } from '../agent-json.ts';
import { agentCaller, filterByAcl, permit, permitWrite } from '../authorize.ts';
import { explainKeyRefusal } from '../meta-key-hint.ts';
import { boundedWaitMs, durationOr } from '../read-options.ts';
import { EMPTY_OK, errorReply, hasToken, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import {
  agentOf,
  awaitPlacement,
  decodeBody,
  decodeBytes,
  done,
  emptyReply,
  isFloatingRequest,
  maintenanceRequest,
  unreachableAgentOf,
  withoutNamespaces,
} from './parts.ts';
import { refuseOtherHosts } from './searches.ts';
import { isVirtual, locate, replyOf, writeAtLeader, writeFloating } from './virtual-agent.ts';
import { allServices, ownersOfDefinitions, readInstance } from './virtual-agent-reads.ts';

export const agentServiceHandlers = withoutNamespaces({
  agentServices: (request) => agentOf(request).previousRelease.list(request, () => list(request)),
  agentService: getService,
  agentDefinitions: definitions,
  agentServiceRegister: register,
  agentServicePatch: (request) => patch(request).catch(explainKeyRefusal),
  agentServiceDeregister: deregister,
  agentServiceMaintenance: maintenance,
  agentServiceRecheck: recheck,
});

async function list(request: HttpRequest): Promise<Reply> {
  const filter = compileFilter(Service, request.query.text('filter'));
  const own = () =>
    [...agentOf(request).services().values()].filter(({ ID }) => !isHiddenFromGateway(request, ID));
  const { headers, items } = await (isVirtual(request)
    ? allServices(request)
    : filterByAcl(request, 'agentServices', own()));
  const { datacenter } = request.context.config;
  const matching = await runInTurns(matchingItems(filter, items));
  const shown = matching.map((service): [string, unknown] => [service.ID, agentService(service, datacenter)]);
  return jsonReply(inKeyOrder(shown), request.isPretty, headers);
}

async function definitions(request: HttpRequest): Promise<Reply> {
  if (isVirtual(request)) return ownersOfDefinitions(request);
  const agent = agentOf(request);
  const wanted = request.query.text('service-id').toLowerCase();
  const ids = [...agent.services().keys()].filter((id) => wanted === '' || id.toLowerCase() === wanted);
  const { headers, items } = await filterByAcl(
    request,
    'agentDefinitions',
    ids.flatMap((id) => agent.ownDefinition(id) ?? []),
  );
  const aclFilter = new AclFilter((await agentCaller(request)).authorizer);
  // The node is part of the key, so that a gateway can merge the responses of all agents.
  const entries = items.map((item) => [
    `${item.Node}/${item.Definition.ID}`,
    visibleDefinition(item, aclFilter),
  ]);
  return jsonReply(Object.fromEntries(entries), request.isPretty, headers);
}

/** Blocks while the service's content hash equals `?hash`. */
export async function getService(request: HttpRequest, id = request.rest): Promise<Reply> {
  const { query } = request;
  const known = query.text('hash');
  const wait = query.text('wait');
  const requestedMs = wait === '' ? 0 : durationOr(wait, 'Invalid wait time');
  const waitMs = boundedWaitMs(requestedMs, request);
  if (isVirtual(request))
    return readInstance(request, id, {
      missing: () => errorReply(unknownService(id)),
      show: ({ service }) => serviceReply(request, service),
      blocking:
        known === '' ? undefined : { isUnchanged: (service) => contentHash(service) === known, waitMs },
    });
  const permitted = () => permit(request, 'agentService', localService(request, id).Service);
  await permitted();
  refuseOtherHosts(request, 'service', id);
  if (known !== '' && contentHash(localService(request, id)) === known)
    await changedFrom(request, id, known, waitMs).then(permitted);
  return serviceReply(request, localService(request, id));
}

function serviceReply(request: HttpRequest, service: Service): Reply {
  const current = contentHash(service);
  const shown = agentService(service, request.context.config.datacenter, current);
  return jsonReply(shown, request.isPretty, ['X-Consul-Contenthash', current]);
}

function localService(request: HttpRequest, id: string): Service {
  const service = agentOf(request).services().get(id);
  if (service === undefined) throw unknownService(id);
  return service;
}

function unknownService(id: string): ConsulError {
  return notFound(`unknown service ID: ${id}`);
}

/** An opaque 64-bit hash in hex. */
export function contentHash(service: Service): string {
  return hash('sha256', renderJson(agentService(service, ''), false), 'hex').slice(0, 16);
}

/** Like Consul, adds up to 1/16 of the wait as jitter, so that queries do not time out together. */
const JITTER_FRACTION = 16;

/** Resolves when the hash is no longer `known`, the service is gone or the time is up; rejects when aborted. */
async function changedFrom(request: HttpRequest, id: string, known: string, waitMs: number): Promise<void> {
  const {
    agent,
    env: { clock, random },
  } = request.context.dependencies;
  const endMs = clock.monotonicMs() + waitMs * (1 + random.next() / JITTER_FRACTION);
  const isSame = () => {
    const service = agent.services().get(id);
    return service !== undefined && contentHash(service) === known;
  };
  for (let leftMs = endMs - clock.monotonicMs(); leftMs > 0 && isSame(); leftMs = endMs - clock.monotonicMs())
    await until(clock, leftMs, (changed) => agent.onServiceChange(id, changed), request.waitSignal());
}

async function register(request: HttpRequest): Promise<Reply> {
  const definition = await decodeBody(request, ServiceDefinition);
  const checks = [definition.Check, ...(definition.Checks ?? [])];
  requireAddressable(definition.ID ?? definition.Name, ...checks.map((check) => check?.CheckID));
  const replace = request.query.get('replace-existing-checks');
  const replaceExistingChecks = replace === '' || replace === 'true';
  const agent = agentOf(request);
  const sidecarToken = definition.Connect?.SidecarService?.Token;
  const sidecarCaller = sidecarToken ? await request.context.dependencies.callers(sidecarToken) : undefined;
  const caller = await permitWrite(request, 'agentServiceRegister', () => [definition.Name ?? '']);
  const cas = casOf(request);
  const change = {
    kind: 'register',
    definition: withToken(definition, request),
    replacesChecks: replaceExistingChecks,
    isRestored: request.query.has('restored'),
    ...(cas !== undefined && { cas }),
  } as const;
  const mayFloat = isVirtual(request) || isFloatingRequest(request);
  const hasty = (mayFloat || request.isFromGateway) && !change.isRestored && durationRefusal(definition);
  if (hasty) throw badRequest(hasty);
  if (isVirtual(request)) return writeAtLeader(request, change);
  const refusal = agent.previousRelease.refuseClaim(request);
  if (refusal !== undefined) return refusal;
  const present = agent.services().get(definition.ID ?? definition.Name);
  if (
    (isFloatingRequest(request) || cas !== undefined) &&
    (present === undefined || agent.isFloating(present.ID))
  )
    return writeFloating(request, change, (previous) => previous.register(request, caller, change));

  if (!isPortInRange(definition.Port) && definition.Port !== present?.Port)
    throw invalidPort(definition.Port);
  // A caller that sends `cas` has read the instance that it replaces.
  const former = cas === undefined ? present : undefined;
  const leavesNode = former?.Address === '' && definition.Address && !agent.isFloating(former.ID);
  const warnings = mistakesOf(definition, leavesNode ? agent.address() : former?.Address).map(
    ({ Text }) => Text,
  );
  const isEdit = cas !== undefined && definition.Token === undefined;
  const options = {
    replaceExistingChecks,
    cas,
    ...(sidecarCaller && { sidecarCaller }),
    ...(isEdit && { isEdit }),
  };
  return done(agent.registerService(caller, change.definition, options), warnings).catch(explainKeyRefusal);
}

async function patch(request: HttpRequest): Promise<Reply> {
  const { query, rest: id } = request;
  if (id === '') throw badRequest('Missing service ID');
  const [addTags, removeTags] = [query.all('add-tag'), query.all('remove-tag')];
  if (addTags.includes('')) throw badRequest('Missing value for add-tag');
  const body = await request.jsonBody();
  const isTagsOnly = body.length === 0 && addTags.length + removeTags.length > 0;
  const given = isTagsOnly ? {} : decodeBytes(body, ServicePatch, PATCH_FAILURE);
  const agent = agentOf(request);
  const update = { id, patch: given, addTags, removeTags, movesChecks: true };
  if (isVirtual(request)) return writeAtLeader(request, { kind: 'patch', update });
  const caller = await permitWrite(request, 'agentServicePatch', () => namesOf(request, id));
  refuseOtherHosts(request, 'service', id);
  if (agent.isFloating(id) || !agent.services().has(id)) {
    const reply = await writeFloating(request, { kind: 'patch', update }, (previous) =>
      previous.patch(caller, update),
    );
    if (reply.status !== 404 || !agent.isFloating(id)) return reply;
    throw new ConsulError(
      'conflict',
      409,
      'The agent has the service, but the servers do not. Register it again.',
    );
  }
  const before = movesInstance(given) ? agent.ownDefinition(id)?.Definition : undefined;
  if (before !== undefined) requireChecksToFollow(before, given, agent.address(), []);
  return done(agent.patchService(caller, update), patchWarnings(given));
}

const PATCH_FAILURE = `A patch is a JSON object with any of ${Object.keys(ServicePatch.fields).join(', ')}: `;

/** @throws ConsulError 400 */
function casOf(request: HttpRequest): number | undefined {
  const cas = request.query.get('cas');
  if (cas === undefined) return undefined;
  if (!/^\d{1,15}$/.test(cas)) throw badRequest(`Invalid value for cas: ${JSON.stringify(cas)}`);
  return Number(cas);
}

/** Anti-entropy and alias checks use the token in the body, or else the request's token. */
export function withToken<T extends { readonly Token?: string }>(definition: T, request: HttpRequest): T {
  const Token = request.token();
  const { config, dependencies } = request.context;
  // A gateway names the anonymous token also without ACLs. Stored, it would fail the sync once they are enabled.
  const isExplicit =
    Token !== dependencies.tokens.default && (config.acl.enabled ? Token !== '' : hasToken(Token));
  return definition.Token === undefined && isExplicit ? { ...definition, Token } : definition;
}

async function deregister(request: HttpRequest): Promise<Reply> {
  const id = request.rest;
  const reply = await remove(request, id).catch((error: unknown) => errorReply(error));
  // The hint is optional, so a failure to find it leaves the original error.
  const ids = reply.error?.code === 'not-found' ? await idsNamed(request, id).catch(() => []) : [];
  if (ids.length === 0) return reply;
  const listed = ids.slice(0, MAX_LISTED_IDS).map((each) => JSON.stringify(each));
  const more = ids.length > listed.length ? ` and ${ids.length - listed.length} more` : '';
  const hint = `${JSON.stringify(id)} is a service's name. Its IDs are ${listed.join(', ')}${more}.`;
  return { ...reply, headers: [...reply.headers, ...warningHeaders([hint])] };
}

async function remove(request: HttpRequest, id: string): Promise<Reply> {
  if (isVirtual(request)) {
    const cas = casOf(request);
    return writeAtLeader(request, { kind: 'deregister', id, ...(cas !== undefined && { cas }) });
  }
  const caller = await permitWrite(request, 'agentServiceDeregister', () => namesOf(request, id));
  refuseOtherHosts(request, 'service', id);
  if (isHiddenFromGateway(request, id)) throw unknownNomadId('service', id);
  return done(
    agentOf(request).deregisterService(caller, id, {
      isFloating: isFloatingRequest(request),
      cas: casOf(request),
    }),
  );
}

const MAX_LISTED_IDS = 10;

/** The readable IDs of a service: this agent's, or the cluster's for a gateway. None if the name is also an ID. */
async function idsNamed(request: HttpRequest, service: string): Promise<string[]> {
  const local = [...agentOf(request).services().values()].filter(({ Service: name }) => name === service);
  const ids = new Set((await filterByAcl(request, 'agentServices', local)).items.map(({ ID }) => ID));
  if ((isVirtual(request) || isFloatingRequest(request)) && service !== '') {
    const { value } = await request.context.dependencies.backend.read(
      catalogServiceNodes,
      { service, kind: 'service', tags: [], nodeMeta: {}, filter: '', near: '' },
      { datacenter: request.datacenter(), token: request.token(), consistency: 'stale' },
    );
    for (const { ServiceID } of value) ids.add(ServiceID);
  }
  return ids.has(service) ? [] : [...ids].sort();
}

async function maintenance(request: HttpRequest): Promise<Reply> {
  if (request.rest === '') throw badRequest('Missing service ID');
  const { enable, forMs, reason } = maintenanceRequest(request);
  if (isVirtual(request))
    return writeAtLeader(request, {
      kind: 'maintenance',
      id: request.rest,
      enable,
      reason,
      ...(forMs && { forMs }),
    });
  const caller = await permitWrite(request, 'agentServiceMaintenance', () => namesOf(request, request.rest));
  refuseOtherHosts(request, 'service', request.rest);
  const isFloating = isFloatingRequest(request);
  return emptyReply(
    await agentOf(request).setServiceMaintenance(caller, request.rest, enable, reason, isFloating, forMs),
  );
}

async function recheck(request: HttpRequest): Promise<Reply> {
  const { query, rest: id } = request;
  if (id === '') throw badRequest('Missing service ID');
  const hold = query.get('hold');
  if (hold !== undefined && hold !== 'opened' && hold !== 'closed')
    throw badRequest(`Invalid value for hold: ${JSON.stringify(hold)}`);
  if (isVirtual(request)) return replyOf(await locate(request, { action: 'heartbeat', kind: 'service', id }));
  if (unreachableAgentOf(request) !== undefined)
    return done(agentOf(request).relayRecheck(await agentCaller(request), id, hold));
  await awaitPlacement(request, 'service', id);
  await permitWrite(request, 'agentServiceRecheck', () => namesOf(request, id));
  refuseOtherHosts(request, 'service', id);
  agentOf(request).recheck(id, hold);
  return EMPTY_OK;
}

/** Returns the local service's name. An unknown ID needs no permission and gets a 404. */
export function namesOf(request: HttpRequest, id: string): readonly string[] {
  const service = agentOf(request).services().get(id);
  return service === undefined ? [] : [service.Service];
}

/** Whether the request is for floating services, as that of a gateway of 0.11.0 is, and Nomad registered the service directly at this agent. */
export function isHiddenFromGateway(request: HttpRequest, serviceId: string): boolean {
  if (!isNomadId(serviceId) || !isFloatingRequest(request)) return false;
  const agent = agentOf(request);
  return agent.services().has(serviceId) && !agent.isFloating(serviceId);
}
