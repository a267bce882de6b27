/** `/v1/internal/acl/*`: checks and explains a token's permissions. */

import { badRequest } from '../../../shared/errors.ts';
import { AuthorizationRequest } from '../../../shared/model/acl.ts';
import { listOf } from '../../../shared/model/shape.ts';
import { type Caller, has } from '../../acl/caller.ts';
import { aclNotFound } from '../../acl/callers.ts';
import { AuthorizerCache, resolvedToken } from '../../acl/judges.ts';
import { explainPermission, parsePermission } from '../../acl/questions.ts';
import { aclTokenExpanded } from '../../rpc/endpoints.ts';
import { readOptions } from '../read-options.ts';
import { jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes } from './parts.ts';

const MOST_QUESTIONS = 64;
const Questions = listOf(AuthorizationRequest);

export const aclQuestionHandlers = {
  aclAuthorize: async (request: HttpRequest): Promise<Reply> => {
    const questions = await questionsOf(request);
    const caller = await request.context.dependencies.callers(request.token());
    const answers = questions.map((question) => ({
      ...shown(question),
      Allow: has(caller, parsePermission(question)),
    }));
    return jsonReply(answers, request.isPretty);
  },
  aclExplain: async (request: HttpRequest): Promise<Reply> => {
    const questions = await questionsOf(request);
    const caller = await callerMeant(request, request.query.text('accessor'));
    const answers = questions.map((question) => ({
      ...shown(question),
      ...explainPermission(caller, parsePermission(question)),
    }));
    return jsonReply(answers, request.isPretty);
  },
};

/** @throws ConsulError 400 */
async function questionsOf(request: HttpRequest): Promise<readonly AuthorizationRequest[]> {
  const questions = decodeBytes(await request.jsonBody(), Questions, 'Failed to decode request body: ');
  if (questions.length <= MOST_QUESTIONS) return questions;
  throw badRequest(`Refusing to process more than ${MOST_QUESTIONS} authorizations at once`);
}

function shown({ Access, Resource, Segment }: AuthorizationRequest) {
  return { Resource, ...(Segment !== '' && { Segment }), Access };
}

/**
 * Resolves the token with this accessor, which the servers authorize the requester to read. Defaults to the
 * requester.
 */
async function callerMeant(request: HttpRequest, accessor: string): Promise<Caller> {
  const { config, dependencies } = request.context;
  if (accessor === '') return dependencies.callers(request.token());
  const { options } = readOptions(request, { neverBlocks: true });
  const { value: found } = await dependencies.backend.read(aclTokenExpanded, { accessor }, options);
  if (found === null) throw aclNotFound();
  const links = {
    policy: (id: string) => found.policies.find(({ ID }) => ID === id),
    role: (id: string) => found.roles.find(({ ID }) => ID === id),
  };
  return new AuthorizerCache(config.datacenter, config.acl.defaultPolicy).callerOf(
    resolvedToken(found.token, links),
  );
}
