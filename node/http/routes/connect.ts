/**
 * `/v1/connect/*` and related routes. The CA and intentions work; endpoints that need proxies report that
 * Connect is disabled.
 */

import { badRequest, refused } from '../../../shared/errors.ts';
import { MESH_OPERATIONS } from '../../../shared/model/api/mesh-operations.ts';
import { CaConfigurationUpdate } from '../../../shared/model/connect.ts';
import { struct, text } from '../../../shared/model/shape.ts';
import { parseBool } from '../../../shared/parse-bool.ts';
import { connectCaConfiguration, connectCaConfigure, connectCaRoots } from '../../rpc/endpoints.ts';
import { NO_META, PLAIN_READ, serveRead, serveValue } from '../read.ts';
import { EMPTY_OK, errorReply, FAILED_META_HEADERS, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handler, Handlers } from '../router.ts';
import { intentionHandlers } from './intentions.ts';
import { decodeBody, forAll, withoutNamespaces, write } from './parts.ts';

export const meshHandlers = {
  ...forAll(MESH_OPERATIONS, isOff),
  ...withoutNamespaces({
    meshAuthorize: authorize,
    meshAgentLeaf: isOff,
    meshChain: chain,
    meshCompileChain: chain,
  }),
  meshAgentRoots: ifOn(agentRoots),
  meshRoots: ifOn(roots),
  meshCaConfiguration: ifOn(configuration),
  meshSetCaConfiguration: ifOn(configure),
  ...whenOn(intentionHandlers),
};

/** Applies `ifOn` to every handler. */
function whenOn<Id extends string>(handlers: Handlers<Id>): Handlers<Id> {
  const changed = Object.entries<Handler>(handlers).map(([id, handler]) => [id, ifOn(handler)]);
  return Object.fromEntries(changed) as Handlers<Id>;
}

function chain({ rest }: HttpRequest): Reply {
  if (rest === '') throw badRequest('Missing chain name');
  return isOffWithMeta();
}

const OFF = 'Connect must be enabled in order to use this endpoint';

function isOff(): Reply {
  return errorReply(refused(OFF));
}

/** For reads that send metadata headers even on failure. */
function isOffWithMeta(): Reply {
  return errorReply(refused(OFF), FAILED_META_HEADERS);
}

const AuthorizeRequest = struct(
  '',
  { Target: text(), ClientCertURI: text(), ClientCertSerial: text() },
  { drops: ['Namespace'] },
);

async function authorize(request: HttpRequest): Promise<Reply> {
  const { Target: target } = await decodeBody(request, AuthorizeRequest);
  if (target === '') throw badRequest('Target service must be specified');
  return isOff();
}

/** Disables a handler when `connect.enabled = false`. */
function ifOn(handler: Handler): Handler {
  return (request) => (request.context.config.connectEnabled ? handler(request) : isOffWithMeta());
}

function roots(request: HttpRequest): Promise<Reply> {
  const pem = request.query.text('pem');
  const isPem = pem !== '' && parseBool(pem);
  if (isPem === undefined) throw badRequest("The 'pem' query parameter must be a boolean value");
  if (!isPem) return serveRead(request, connectCaRoots, {}, PLAIN_READ);
  return serveValue(request, connectCaRoots, {}, NO_META, ({ Roots }) => ({
    status: 200,
    headers: ['Content-Type', 'application/pem-certificate-chain'],
    body: Roots.flatMap(({ RootCert, IntermediateCerts }) => [RootCert, ...(IntermediateCerts ?? [])]).join(
      '',
    ),
  }));
}

/** Always uses the agent cache, even without `?cached`. */
function agentRoots(request: HttpRequest): Promise<Reply> {
  return serveRead(request, connectCaRoots, {}, { ...PLAIN_READ, cache: 'refresh', isAlwaysCached: true });
}

function configuration(request: HttpRequest): Promise<Reply> {
  return serveRead(request, connectCaConfiguration, {}, NO_META);
}

async function configure(request: HttpRequest): Promise<Reply> {
  await write(request, connectCaConfigure, await decodeBody(request, CaConfigurationUpdate));
  return EMPTY_OK;
}
