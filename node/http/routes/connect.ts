/**
 * `/v1/connect/*` and related routes. Discovery chains need proxies, and so report that
 * Connect is disabled.
 */

import { badRequest, refused } from '../../../shared/errors.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { AuthorizeRequest, CaConfigurationUpdate } from '../../../shared/model/connect.ts';
import { leafQuery, readRoots } from '../../rpc/connect-certificates.ts';
import {
  connectCaConfiguration,
  connectCaConfigure,
  connectCaRoots,
  intentionMatch,
} from '../../rpc/endpoints.ts';
import { authorizeConnection } from '../../rpc/intentions.ts';
import { serviceOfUri } from '../../tls/spiffe.ts';
import { permit } from '../authorize.ts';
import { cachedValue } from '../cached-read.ts';
import { NO_META, serveRead } from '../read.ts';
import { readOptions } from '../read-options.ts';
import { EMPTY_OK, errorReply, FAILED_META_HEADERS, jsonReply, metaHeaders, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handler, Handlers } from '../router.ts';
import { intentionHandlers } from './intentions.ts';
import { callOptions, decodeBody, requiredPathParameter, withoutNamespaces, write } from './parts.ts';

export const meshHandlers = {
  ...withoutNamespaces({
    meshAuthorize: authorize,
    meshAgentLeaf: leaf,
    meshChain: chain,
    meshCompileChain: chain,
  }),
  meshAgentRoots: requiringConnect(agentRoots),
  meshRoots: requiringConnect(roots),
  meshCaConfiguration: requiringConnect(configuration),
  meshSetCaConfiguration: requiringConnect(configure),
  ...allRequiringConnect(intentionHandlers),
};

/** Applies `requiringConnect` to every handler. */
function allRequiringConnect<Id extends string>(handlers: Handlers<Id>): Handlers<Id> {
  const changed = Object.entries<Handler>(handlers).map(([id, handler]) => [id, requiringConnect(handler)]);
  return Object.fromEntries(changed) as Handlers<Id>;
}

function chain({ rest }: HttpRequest): Reply {
  if (rest === '') throw badRequest('Missing chain name');
  return connectDisabledWithMeta();
}

const OFF = 'Connect must be enabled in order to use this endpoint';

function connectDisabled(): Reply {
  return errorReply(refused(OFF));
}

/** For reads that send metadata headers even on failure. */
function connectDisabledWithMeta(): Reply {
  return errorReply(refused(OFF), FAILED_META_HEADERS);
}

async function authorize(request: HttpRequest): Promise<Reply> {
  const { config, dependencies } = request.context;
  const { ClientCertURI: uri, Target: destination } = await decodeBody(request, AuthorizeRequest);
  if (destination === '') throw badRequest('Target service must be specified');
  if (!config.connectEnabled) return connectDisabled();
  const source = serviceOfUri(uri);
  if (source === undefined)
    throw badRequest(
      `ClientCertURI not a valid ${uri.startsWith('spiffe://') ? 'Service' : 'Connect'} identifier`,
    );
  await permit(request, 'meshAuthorize', [destination]);
  const { headers, value } = await cachedValue(request, intentionMatch, destination, (options) =>
    dependencies.backend.read(intentionMatch, { destination }, options),
  );
  return jsonReply(authorizeConnection(value, source, config), request.isPretty, headers);
}

async function leaf(request: HttpRequest): Promise<Reply> {
  if (!request.context.config.connectEnabled) return connectDisabled();
  const { backend, env } = request.context.dependencies;
  const service = requiredPathParameter(request, 'Missing service name');
  await permit(request, 'meshAgentLeaf', [service]);
  const { headers, meta, value } = await cachedValue(
    request,
    { ...connectCaRoots, cacheType: 'connect-ca-leaf' },
    { leaf: service },
    leafQuery(backend, env, service),
  );
  if (Date.parse(value.ValidBefore) <= env.clock.nowMs())
    throw refused('the leaf certificate has expired, and no server has renewed it');
  return jsonReply(value, request.isPretty, [...metaHeaders(meta, undefined), ...headers]);
}

/** Disables a handler when `connect.enabled = false`. */
function requiringConnect(handler: Handler): Handler {
  return (request) => (request.context.config.connectEnabled ? handler(request) : connectDisabledWithMeta());
}

async function roots(request: HttpRequest): Promise<Reply> {
  const pem = request.query.text('pem');
  const isPem = pem !== '' && parseBool(pem);
  if (isPem === undefined) throw badRequest("The 'pem' query parameter must be a boolean value");
  const { options } = readOptions(request, { neverBlocks: isPem });
  const { meta, value } = await readRoots(request.context.dependencies.backend, options);
  if (!isPem) return jsonReply(value, request.isPretty, metaHeaders(meta, undefined));
  return {
    status: 200,
    headers: ['Content-Type', 'application/pem-certificate-chain'],
    body: value.Roots.flatMap(({ RootCert, IntermediateCerts }) => [
      RootCert,
      ...(IntermediateCerts ?? []),
    ]).join(''),
  };
}

/** Always uses the agent cache, even without `?cached`. */
async function agentRoots(request: HttpRequest): Promise<Reply> {
  const { backend } = request.context.dependencies;
  const { headers, meta, value } = await cachedValue(request, connectCaRoots, {}, (options) =>
    readRoots(backend, options),
  );
  return jsonReply(value, request.isPretty, [...metaHeaders(meta, undefined), ...headers]);
}

function configuration(request: HttpRequest): Promise<Reply> {
  return serveRead(request, connectCaConfiguration, {}, NO_META);
}

async function configure(request: HttpRequest): Promise<Reply> {
  const update = await decodeBody(request, CaConfigurationUpdate);
  // Waits for a new cluster's CA.
  await readRoots(request.context.dependencies.backend, { ...callOptions(request), consistency: 'default' });
  await write(request, connectCaConfigure, update);
  return EMPTY_OK;
}
