/** Keeps callers' tokens from reaching every agent. */

import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { hasToken } from '../http/caller.ts';
import { isRecord, parseJson } from '../http/message.ts';
import { ANY_AGENT, type Audience } from './node-pool.ts';
import type { PoolRequest } from './request.ts';

const TRUSTED_AGENTS: Audience = { isConfidential: true, minLevel: 0 };

/** Which agents may receive a request that names none. Logins and registrations can have a credential in their body. */
export function audienceOf(request: PoolRequest): Audience {
  const { isOwn, isRead, minLevel } = request.kind;
  if (minLevel !== undefined) return { isConfidential: true, minLevel };
  const isSecret =
    hasToken(request) || (!isRead && request.target.startsWith('/v1/acl/')) || tokenInBody(request) !== '';
  return isSecret && !isOwn ? TRUSTED_AGENTS : ANY_AGENT;
}

/** The catalog's writes also take a token from the body, unless a header has one. */
export function tokenInBody({ body, kind: { operation } }: PoolRequest): string {
  if (operation !== OPERATIONS.catalogRegister && operation !== OPERATIONS.catalogDeregister) return '';
  const text = body.kind === 'bytes' ? new TextDecoder().decode(body.bytes) : '';
  const json = /"token"/i.test(text) ? parseJson(text) : undefined;
  const token = isRecord(json) ? Object.entries(json).findLast(([name]) => /^token$/i.test(name))?.[1] : '';
  return typeof token === 'string' && /^[!-~]*$/.test(token) ? token : '';
}
