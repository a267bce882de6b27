/** `PUT /v1/agent/token/…`: sets the agent's own tokens. */

import { notFound } from '../../../shared/errors.ts';
import { AgentTokenRequest } from '../../../shared/model/agent.ts';
import type { AgentTokenKind } from '../../acl/agent-tokens.ts';
import { EMPTY_OK, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { aclDisabled } from './acl-parts.ts';
import { decodeBody } from './parts.ts';

/** Keyed by current and legacy names. */
const KINDS: Readonly<Record<string, AgentTokenKind>> = {
  default: 'default',
  acl_token: 'default',
  dns: 'dns',
  agent: 'agent',
  acl_agent_token: 'agent',
  agent_recovery: 'agentRecovery',
  agent_master: 'agentRecovery',
  acl_agent_master_token: 'agentRecovery',
  replication: 'replication',
  acl_replication_token: 'replication',
  config_file_service_registration: 'configFileServiceRegistration',
};

export async function setAgentToken(request: HttpRequest): Promise<Reply> {
  if (!request.context.config.acl.enabled) return aclDisabled();
  const { Token: secret } = await decodeBody(request, AgentTokenRequest);
  const kind = Object.hasOwn(KINDS, request.rest) ? KINDS[request.rest] : undefined;
  if (kind === undefined) throw notFound(`Token ${JSON.stringify(request.rest)} is unknown`);
  const { log, tokens } = request.context.dependencies;
  tokens.set(kind, secret);
  log.info("Updated agent's ACL token", { token: request.rest });
  return EMPTY_OK;
}
