/** `/v1/acl/templated-polic*`: the built-in policy templates, which every agent knows. */

import { badRequest } from '../../../shared/errors.ts';
import { type AclPolicy, TemplateVariables } from '../../../shared/model/acl.ts';
import { policyHash } from '../../acl/content-hash.ts';
import { type IdentityPolicy, renderTemplate } from '../../acl/identities.ts';
import { describeTemplates, templateProblem } from '../../acl/templates.ts';
import { jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes, requiredPathParameter } from './parts.ts';

const MISSING_NAME = 'Missing templated policy Name';

export const aclTemplateHandlers = {
  aclTemplatedPolicies(request: HttpRequest): Reply {
    const entries = describeTemplates().map((template) => [template.TemplateName, template]);
    return jsonReply(Object.fromEntries(entries), request.isPretty);
  },
  aclTemplatedPolicy(request: HttpRequest): Reply {
    const name = requiredPathParameter(request, MISSING_NAME);
    const template = describeTemplates().find(({ TemplateName }) => TemplateName === name);
    if (template === undefined) throw badRequest(`Invalid templated policy Name: ${name}`);
    return jsonReply(template, request.isPretty);
  },
  async aclTemplatedPolicyPreview(request: HttpRequest): Promise<Reply> {
    const TemplateName = requiredPathParameter(request, MISSING_NAME);
    const body = await request.jsonBody();
    const variables =
      body.length === 0 ? {} : decodeBytes(body, TemplateVariables, 'Failed to decode request body: ');
    const policy = { TemplateName, TemplateVariables: variables };
    const problem = templateProblem(policy);
    if (problem !== undefined) throw badRequest(problem);
    return jsonReply(asPolicy(renderTemplate(policy)), request.isPretty);
  },
};

/** Gives a synthetic policy the format of a stored one. */
export function asPolicy({ Datacenters, ...head }: IdentityPolicy): AclPolicy {
  const policy = { ...head, ...(Datacenters.length > 0 && { Datacenters: [...Datacenters] }) };
  return { ...policy, Hash: policyHash(policy), CreateIndex: 0, ModifyIndex: 0 };
}
