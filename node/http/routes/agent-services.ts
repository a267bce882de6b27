/** `/v1/agent/services`, `/v1/agent/service/*`: the agent's own services. */

import { hash } from 'node:crypto';
import { isNomadId, unknownNomadId } from '../../../shared/catalog/nomad.ts';
import { isPortInRange } from '../../../shared/catalog/service-ports.ts';
import { until } from '../../../shared/env.ts';
import { badRequest, messageOf, notFound, toConsulError } from '../../../shared/errors.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { requireAddressable } from '../../../shared/http/id-paths.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import { idOf } from '../../../shared/instances/canonical-definition.ts';
import { durationRefusal, mistakesOf } from '../../../shared/instances/mistakes.ts';
import { Service } from '../../../shared/model/catalog.ts';
import { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { CLAIM_HEADER, CLAIM_REFUSED } from '../../../shared/model/floating.ts';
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
import { EMPTY_OK, errorReply, hasToken, jsonReply, type Reply, textReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import {
  agentOf,
  decodeBody,
  decodeBytes,
  done,
  emptyReply,
  gatewayOf,
  invalidPort,
  isFloatingRequest,
  maintenanceRequest,
  mergeable,
  unreachableAgentOf,
  withoutNamespaces,
} from './parts.ts';
import {
  newMistakes,
  registrationRefusal,
  requireChecksToFollow,
  storedFloating,
  withBoundChecks,
} from './right-machine.ts';

export const agentServiceHandlers = withoutNamespaces({
  agentServices: mergeable(list),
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
  const listed = [...agentOf(request).services().values()].filter(
    (service) => !isHiddenFromGateway(request, service.ID),
  );
  const { headers, items } = await filterByAcl(request, 'agentServices', listed);
  const { datacenter } = request.context.config;
  const matching = await runInTurns(matchingItems(filter, items));
  const shown = matching.map((service): [string, unknown] => [service.ID, agentService(service, datacenter)]);
  return jsonReply(inKeyOrder(shown), request.isPretty, headers);
}

async function definitions(request: HttpRequest): Promise<Reply> {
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
  const permitted = () => permit(request, 'agentService', localService(request, id).Service);
  await permitted();
  if (known !== '' && contentHash(localService(request, id)) === known)
    await changedFrom(request, id, known, boundedWaitMs(requestedMs, request)).then(permitted);
  const service = localService(request, id);
  const current = contentHash(service);
  const shown = agentService(service, request.context.config.datacenter, current);
  return jsonReply(shown, request.isPretty, ['X-Consul-Contenthash', current]);
}

function localService(request: HttpRequest, id: string): Service {
  const service = agentOf(request).services().get(id);
  if (service === undefined) throw notFound(`unknown service ID: ${id}`);
  return service;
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
  const isFloating = isFloatingRequest(request);
  const refusal = (isFloating || request.isFromGateway) && durationRefusal(definition);
  if (refusal && !request.query.has('restored')) throw badRequest(refusal);
  const cas = casOf(request);
  const present = agent.services().get(definition.ID ?? definition.Name);
  const floats = (isFloating || cas !== undefined) && (present === undefined || agent.isFloating(present.ID));
  // A caller that sends `cas` has read the instance that it replaces.
  const former = cas === undefined ? present : undefined;
  const leavesNode = former?.Address === '' && definition.Address && !agent.isFloating(former.ID);
  const mistakes = floats ? await newMistakes(request, definition) : [];
  const hasValidPort =
    isPortInRange(definition.Port) ||
    definition.Port === present?.Port ||
    (floats && (await keepsPort(request, definition)));
  // The ID may be that of another agent's own service, which describes the right machine or already has the port.
  if ((mistakes.length > 0 || !hasValidPort) && request.header(CLAIM_HEADER) === '1')
    return textReply(CLAIM_REFUSED.status, CLAIM_REFUSED.text);
  if (!hasValidPort) throw invalidPort(definition.Port);
  if (mistakes.length > 0 && !request.query.has('restored'))
    throw await registrationRefusal(request, definition, mistakes);
  return done(
    agent.registerService(
      caller,
      withToken(floats ? withBoundChecks(request, definition) : definition, request),
      {
        replaceExistingChecks,
        isFloating,
        ...(unreachableAgentOf(request) !== undefined && { isRelayed: true }),
        ...(request.header(CLAIM_HEADER) === '1' && { isClaim: true }),
        ...(gatewayOf(request) !== '' && { gateway: gatewayOf(request) }),
        ...(sidecarCaller && { sidecarCaller }),
        cas,
        ...(cas !== undefined && definition.Token === undefined && { isEdit: true }),
      },
    ),
    [...mistakesOf(definition, leavesNode ? agent.address() : former?.Address), ...mistakes].map(
      ({ Text }) => Text,
    ),
  ).catch((error: unknown) => {
    // A response instead of an error, which would be logged.
    if (messageOf(error).endsWith(CLAIM_REFUSED.text))
      return textReply(CLAIM_REFUSED.status, CLAIM_REFUSED.text);
    return explainKeyRefusal(error);
  });
}

/** Whether a floating service has its port already, or had it before its deletion. */
async function keepsPort(request: HttpRequest, definition: ServiceDefinition): Promise<boolean> {
  return (
    request.query.has('restored') ||
    (await storedFloating(request, idOf(definition)))?.Port === definition.Port
  );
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
  const caller = await permitWrite(request, 'agentServicePatch', () => namesOf(request, id));
  await requireChecksToFollow(request, id, given);
  await agent.patchService(caller, { id, patch: given, addTags, removeTags, movesChecks: true });
  const warnings = mistakesOf({ Name: '', Address: given.Address ?? '' }).map(({ Text }) => Text);
  return { ...EMPTY_OK, headers: warningHeaders(warnings) };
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
  const caller = await permitWrite(request, 'agentServiceDeregister', () => namesOf(request, id));
  if (isHiddenFromGateway(request, id)) throw unknownNomadId('service', id);
  return done(
    agentOf(request).deregisterService(caller, id, {
      isFloating: isFloatingRequest(request),
      cas: casOf(request),
    }),
  ).catch(async (error: unknown) => {
    // The hint is optional, so a failure to find it leaves the original error.
    const ids = toConsulError(error).code === 'not-found' ? await idsNamed(request, id).catch(() => []) : [];
    if (ids.length === 0) throw error;
    const listed = ids.slice(0, MAX_LISTED_IDS).map((each) => JSON.stringify(each));
    const more = ids.length > listed.length ? ` and ${ids.length - listed.length} more` : '';
    return errorReply(
      error,
      warningHeaders([`${JSON.stringify(id)} is a service's name. Its IDs are ${listed.join(', ')}${more}.`]),
    );
  });
}

const MAX_LISTED_IDS = 10;

/** The readable IDs of a service: this agent's, or the cluster's for a gateway. None if the name is also an ID. */
async function idsNamed(request: HttpRequest, service: string): Promise<string[]> {
  const local = [...agentOf(request).services().values()].filter(({ Service: name }) => name === service);
  const ids = new Set((await filterByAcl(request, 'agentServices', local)).items.map(({ ID }) => ID));
  if (isFloatingRequest(request) && service !== '') {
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
  const caller = await permitWrite(request, 'agentServiceMaintenance', () => namesOf(request, request.rest));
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
  if (unreachableAgentOf(request) !== undefined)
    return done(agentOf(request).relayRecheck(await agentCaller(request), id, hold));
  await permitWrite(request, 'agentServiceRecheck', () => namesOf(request, id));
  agentOf(request).recheck(id, hold);
  return EMPTY_OK;
}

/** Returns the local service's name. An unknown ID needs no permission and gets a 404. */
export function namesOf(request: HttpRequest, id: string): readonly string[] {
  const service = agentOf(request).services().get(id);
  return service === undefined ? [] : [service.Service];
}

/** Whether the request comes through a gateway and Nomad registered the service directly at this agent. */
export function isHiddenFromGateway(request: HttpRequest, serviceId: string): boolean {
  if (!isNomadId(serviceId) || !isFloatingRequest(request)) return false;
  const agent = agentOf(request);
  return agent.services().has(serviceId) && !agent.isFloating(serviceId);
}
