/** `/v1/catalog/*`. */

import {
  confirmedServices,
  sameInstanceFilter,
  servicesWithTags,
} from '../../../shared/catalog/tagged-services.ts';
import { CatalogDeregistration, CatalogRegistration } from '../../../shared/model/catalog.ts';
import { FINAL_HEADER } from '../../../shared/model/final-removals.ts';
import { isUpgradeRequired } from '../../rpc/call-level.ts';
import type { WriteEndpoint } from '../../rpc/endpoint.ts';
import {
  catalogDeregister,
  catalogGatewayServices,
  catalogListDatacenters,
  catalogListNodes,
  catalogListServices,
  catalogNodeServiceList,
  catalogNodeServices,
  catalogRegister,
  catalogServiceChanges,
  catalogServiceNodes,
  configEntryList,
  type ServiceArgs,
} from '../../rpc/endpoints.ts';
import { explainKeyRefusal } from '../meta-key-hint.ts';
import {
  CACHED_DISCOVERY,
  DISCOVERY,
  listModifiers,
  NO_META,
  namesPeer,
  nodeMeta,
  PLAIN_READ,
  serveRead,
  serveValue,
} from '../read.ts';
import { readOptions } from '../read-options.ts';
import { booleanReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { withPassingWarning } from '../unsupported-parameters.ts';
import { passingOnly, serveInstances } from './instance-changes.ts';
import {
  callOptions,
  decodeCatalogBody,
  requiredPathParameter,
  requireValidPort,
  withoutNamespaces,
} from './parts.ts';

const CATCH_UP_MS = 1000;

export const catalogHandlers = {
  catalogDatacenters: (request: HttpRequest) =>
    serveRead(request, catalogListDatacenters, {}, { ...NO_META, isCacheable: true }),
  catalogNodes: (request: HttpRequest) =>
    serveRead(request, catalogListNodes, listModifiers(request), DISCOVERY),
  exportedServices: emptyList,
  peerings: emptyList,
  ...withoutNamespaces({
    catalogRegister: register,
    catalogDeregister: deregister,
    catalogServices: listServices,
    catalogService: (request) => serviceNodes(request, 'service'),
    catalogConnect: (request) => serviceNodes(request, 'connect'),
    catalogNode: (request) => serveRead(request, catalogNodeServices, nodeArgs(request), DISCOVERY),
    catalogNodeServices: (request) =>
      serveRead(request, catalogNodeServiceList, nodeArgs(request), DISCOVERY),
    catalogGatewayServices: (request) => {
      const gateway = requiredPathParameter(request, 'Missing gateway name', DISCOVERY);
      return serveRead(request, catalogGatewayServices, { gateway }, DISCOVERY);
    },
  }),
};

/** Peering is unsupported, so these lists are always empty. Blocking queries still block normally. */
function emptyList(request: HttpRequest): Promise<Reply> {
  const args = { kind: 'exported-services', filter: '' };
  return serveValue(request, configEntryList, args, PLAIN_READ, (_, headers) =>
    jsonReply([], request.isPretty, headers),
  );
}

function listServices(request: HttpRequest): Promise<Reply> {
  const args = { nodeMeta: nodeMeta(request), filter: request.query.text('filter') };
  const tags = request.query.all('tag').filter((tag) => tag !== '');
  if (tags.length === 0 || namesPeer(request))
    return serveRead(request, catalogListServices, args, CACHED_DISCOVERY);
  return serveValue(request, catalogListServices, args, DISCOVERY, async (listed, headers, { index }) => {
    const candidates = servicesWithTags(listed, tags);
    const filter = sameInstanceFilter(candidates, tags, args.filter);
    if (filter === undefined) return jsonReply(candidates, request.isPretty, headers);
    // A stale read may reach a server that has yet to apply the index.
    const options = { ...readOptions(request, DISCOVERY).options, minIndex: index - 1, waitMs: CATCH_UP_MS };
    const { value } = await request.context.dependencies.backend.read(
      catalogListServices,
      { ...args, filter },
      options,
    );
    return jsonReply(confirmedServices(candidates, value), request.isPretty, headers);
  });
}

function serviceNodes(request: HttpRequest, kind: 'service' | 'connect'): Promise<Reply> {
  const service = requiredPathParameter(request, 'Missing service name', DISCOVERY);
  const args = { ...listModifiers(request), service, tags: tagsOf(request, kind), kind };
  const serve = (given: ServiceArgs) =>
    serveInstances(request, catalogServiceNodes, catalogServiceChanges, given);
  if (!passingOnly(request)) return serve(args);
  // Servers of 0.11.0 cannot apply it.
  return serve({ ...args, passingOnly: true }).then((reply) =>
    isUpgradeRequired(reply.error) ? serve(args).then(withPassingWarning) : reply,
  );
}

const NO_TAGS: string[] = [];

/** Reads the repeatable `?tag`. Proxy lookups match on the destination service and ignore tags. */
export function tagsOf(request: HttpRequest, kind: 'service' | 'connect' | 'ingress'): string[] {
  return kind === 'service' ? request.query.all('tag') : NO_TAGS;
}

function nodeArgs(request: HttpRequest) {
  const node = requiredPathParameter(request, 'Missing node name', DISCOVERY);
  return { node, filter: request.query.text('filter') };
}

async function register(request: HttpRequest): Promise<Reply> {
  const { Token, ...registration } = await decodeCatalogBody(request, CatalogRegistration);
  const { Datacenter: datacenter, Node: node, Service } = registration;
  if (Service)
    await requireValidPort(request, node, Service, { datacenter, token: request.token() || Token });
  return write(request, catalogRegister, registration, Token).catch(explainKeyRefusal);
}

async function deregister(request: HttpRequest): Promise<Reply> {
  const { Token, ...deregistration } = await decodeCatalogBody(request, CatalogDeregistration);
  if (request.header(FINAL_HEADER) !== '1') return write(request, catalogDeregister, deregistration, Token);
  const reply = await write(request, catalogDeregister, { ...deregistration, IsFinal: true }, Token);
  return { ...reply, headers: [...reply.headers, FINAL_HEADER, '1'] };
}

/** Takes the datacenter from the request body. */
async function write<Args extends { readonly Datacenter: string }>(
  request: HttpRequest,
  endpoint: WriteEndpoint<Args, true>,
  args: Args,
  ownToken: string,
): Promise<Reply> {
  const token = request.token() || ownToken;
  const options = { ...callOptions(request), datacenter: args.Datacenter, token };
  const done = await request.context.dependencies.backend.write(endpoint, args, options);
  return booleanReply(done, request.isPretty);
}
