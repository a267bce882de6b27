/** `/v1/acl/*` routes for external credentials: auth methods, binding rules, login and logout. */

import { badRequest, ConsulError } from '../../../shared/errors.ts';
import {
  AuthMethodRequest,
  BindingRuleRequest,
  LoginRequest,
  OidcAuthUrlRequest,
  OidcCallbackRequest,
} from '../../../shared/model/acl.ts';
import type { ACL_OPERATIONS } from '../../../shared/model/api/acl-operations.ts';
import type { Schema } from '../../../shared/model/schema.ts';
import type { WriteEndpoint } from '../../rpc/endpoint.ts';
import {
  aclAuthMethodDelete,
  aclAuthMethodList,
  aclAuthMethodRead,
  aclAuthMethodSet,
  aclBindingRuleDelete,
  aclBindingRuleList,
  aclBindingRuleRead,
  aclBindingRuleSet,
  aclLogin,
  aclLogout,
  aclOidcAuthUrl,
  aclOidcCallback,
  aclOidcMethodList,
} from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveRead } from '../read.ts';
import { booleanReply, hasToken, jsonReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import type { Handlers } from '../router.ts';
import { bodyOf, sameId, serveOne } from './acl-parts.ts';
import { callOptions, decodeBytes, requiredPathParameter, write } from './parts.ts';

export type LoginOperation = Extract<
  keyof typeof ACL_OPERATIONS,
  `aclAuthMethod${string}` | `aclBinding${string}` | `aclLog${string}` | `aclOidc${string}`
>;

const MISSING_METHOD = 'Missing auth method name';
const MISSING_RULE = 'Missing binding rule ID';

export const aclLoginHandlers: Handlers<LoginOperation> = {
  aclAuthMethods: (request) => serveRead(request, aclAuthMethodList, {}, PLAIN_READ),
  aclAuthMethodCreate: async (request) => {
    const method = await bodyOf(request, AuthMethodRequest, 'AuthMethod');
    return jsonReply(await write(request, aclAuthMethodSet, { method }), request.isPretty);
  },
  aclAuthMethod: (request) =>
    serveOne(
      request,
      aclAuthMethodRead,
      { name: requiredPathParameter(request, MISSING_METHOD) },
      'auth method',
    ),
  aclAuthMethodUpdate: async (request) => {
    const name = requiredPathParameter(request, MISSING_METHOD);
    const given = await bodyOf(request, AuthMethodRequest, 'AuthMethod');
    const method = { ...given, Name: sameId(given.Name, name, 'AuthMethod Name') };
    return jsonReply(await write(request, aclAuthMethodSet, { method }), request.isPretty);
  },
  aclAuthMethodDelete: async (request) => {
    const name = requiredPathParameter(request, MISSING_METHOD);
    return booleanReply(await write(request, aclAuthMethodDelete, { name }), request.isPretty);
  },

  aclBindingRules: (request) =>
    serveRead(request, aclBindingRuleList, { authMethod: request.query.text('authmethod') }, PLAIN_READ),
  aclBindingRuleCreate: async (request) => {
    const rule = await bodyOf(request, BindingRuleRequest, 'BindingRule');
    if (rule.ID !== '' && !request.query.has('keep-id'))
      throw badRequest('Cannot specify the ID when creating a new binding rule');
    return jsonReply(await write(request, aclBindingRuleSet, { rule, isNew: true }), request.isPretty);
  },
  aclBindingRule: (request) =>
    serveOne(
      request,
      aclBindingRuleRead,
      { id: requiredPathParameter(request, MISSING_RULE) },
      'binding rule',
    ),
  aclBindingRuleUpdate: async (request) => {
    const id = requiredPathParameter(request, MISSING_RULE);
    const given = await bodyOf(request, BindingRuleRequest, 'BindingRule');
    const rule = { ...given, ID: sameId(given.ID, id, 'BindingRule ID') };
    return jsonReply(await write(request, aclBindingRuleSet, { rule, isNew: false }), request.isPretty);
  },
  aclBindingRuleDelete: async (request) => {
    const id = requiredPathParameter(request, MISSING_RULE);
    return booleanReply(await write(request, aclBindingRuleDelete, { id }), request.isPretty);
  },

  aclLogin: async (request) => {
    const given = await loginBody(request, LoginRequest);
    const args = { method: given.AuthMethod, credential: given.BearerToken, meta: given.Meta ?? {} };
    return jsonReply(await writeAnonymously(request, aclLogin, args), request.isPretty);
  },
  aclOidcMethods: (request) => serveRead(request, aclOidcMethodList, {}, PLAIN_READ),
  aclOidcAuthUrl: async (request) => {
    const { AuthMethod, ClientNonce, Meta, RedirectURI } = await loginBody(request, OidcAuthUrlRequest);
    const args = { method: AuthMethod, clientNonce: ClientNonce, meta: Meta ?? {}, redirectUri: RedirectURI };
    return jsonReply({ AuthURL: await writeAnonymously(request, aclOidcAuthUrl, args) }, request.isPretty);
  },
  aclOidcCallback: async (request) => {
    const { AuthMethod, ClientNonce, Code, Meta, State } = await loginBody(request, OidcCallbackRequest);
    const args = { method: AuthMethod, clientNonce: ClientNonce, meta: Meta ?? {}, state: State, code: Code };
    return jsonReply(await writeAnonymously(request, aclOidcCallback, args), request.isPretty);
  },
  aclLogout: async (request) => {
    const secret = request.token();
    if (!hasToken(secret)) throw new ConsulError('permission-denied', 401, 'Supplied token does not exist');
    return booleanReply(await write(request, aclLogout, { secret }), request.isPretty);
  },
};

async function loginBody<T>(request: HttpRequest, shape: Schema<T>): Promise<T> {
  return decodeBytes(await request.jsonBody(), shape, 'Failed to decode request body: ');
}

/** Ignores the request's token: only the credential authenticates a login. */
function writeAnonymously<Args, Result>(
  request: HttpRequest,
  endpoint: WriteEndpoint<Args, Result>,
  args: Args,
): Promise<Result> {
  return request.context.dependencies.backend.write(endpoint, args, { ...callOptions(request), token: '' });
}
