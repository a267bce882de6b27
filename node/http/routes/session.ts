/** `/v1/session/*`. */

import { badRequest, notFound } from '../../../shared/errors.ts';
import { DurationSyntaxError, parseDurationNs } from '../../../shared/formats/durations.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import type { Static } from '../../../shared/model/schema.ts';
import { SessionRequest } from '../../../shared/model/session.ts';
import { emptyJson } from '../../lib/go-json.ts';
import {
  sessionCreate,
  sessionDestroy,
  sessionGet,
  sessionList,
  sessionNodeSessions,
  sessionRenew,
} from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveRead } from '../read.ts';
import { booleanReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { decodeBytes, isFloatingRequest, requiredPathParameter, withoutNamespaces, write } from './parts.ts';

export const sessionHandlers = withoutNamespaces({
  sessionCreate: create,
  sessionDestroy: async (request) => {
    const id = requiredPathParameter(request, 'Missing session');
    return booleanReply(await write(request, sessionDestroy, { id }), request.isPretty);
  },
  sessionRenew: async (request) => {
    const id = requiredPathParameter(request, 'Missing session');
    const sessions = await write(request, sessionRenew, { id });
    if (sessions.length === 0) throw notFound(`Session id '${id}' not found`);
    return jsonReply(sessions, request.isPretty);
  },
  sessionInfo: (request) =>
    serveRead(request, sessionGet, { id: requiredPathParameter(request, 'Missing session') }, PLAIN_READ),
  sessionNode: (request) => {
    const node = requiredPathParameter(request, 'Missing node name');
    return serveRead(request, sessionNodeSessions, { node }, PLAIN_READ);
  },
  sessionList: (request) => serveRead(request, sessionList, {}, PLAIN_READ),
});

async function create(request: HttpRequest): Promise<Reply> {
  const body = await request.jsonBody();
  // As in Consul, a body without Content-Length is ignored.
  const isGiven = body.length > 0 && (request.contentLength ?? 0) > 0;
  const given = isGiven ? decodeBytes(body, SessionRequest) : emptyJson(SessionRequest);
  const { NodeChecks, Checks, ...rest } = given;
  const { Node } = given;
  const isFloating = (Node === undefined || Node === null) && isFloatingRequest(request);
  const hasOwnEnd = (given.ServiceChecks ?? []).length > 0 || hasTtl(given.TTL);
  if (isFloating && !hasOwnEnd && namesOnlyLiveness(given)) throw badRequest(NO_NODE_TO_WATCH);
  const args = {
    ...rest,
    Node: Node ?? (isFloating ? '' : request.context.config.nodeName),
    ...(isFloating && { Floating: true }),
    LockDelay: lockDelay(given.LockDelay),
    ...effectiveChecks(NodeChecks, Checks),
  };
  const ID = await write(request, sessionCreate, args);
  const watched = [...args.NodeChecks, ...(args.Checks ?? [])];
  const warnings = [
    ...(Checks === null && watched.length === 0 ? [NULL_CHECKS] : []),
    ...(isFloating && isOnlyLiveness(watched) ? [NO_DEFAULT_CHECK] : []),
  ];
  return jsonReply({ ID }, request.isPretty, warningHeaders(hasOwnEnd ? [] : warnings));
}

const NULL_CHECKS =
  'With "Checks": null and no TTL, this session and its locks outlive a failure of their holder. Set a TTL, or name a check.';

const NO_DEFAULT_CHECK =
  'Through a gateway a session has no node, so without a TTL it and its locks outlive a failure of their holder. Set a TTL and renew the session, or set Node.';

const NO_NODE_TO_WATCH =
  'A session that is created through a gateway has no node, so serfHealth would never end it. Set "Node" to the node whose failure should end it, or set a "TTL" and renew the session.';

const DEFAULT_CHECKS = ['serfHealth'];

/** A malformed one counts, so that the servers refuse it with Consul's text. */
function hasTtl(text: string): boolean {
  try {
    return parseDurationNs(text || '0') !== 0;
  } catch (thrown) {
    if (thrown instanceof DurationSyntaxError) return true;
    throw thrown;
  }
}

/** An empty `Checks` overrides `NodeChecks`. */
function namesOnlyLiveness({ Checks, NodeChecks }: Static<typeof SessionRequest>): boolean {
  return Checks?.length !== 0 && isOnlyLiveness([...(Checks ?? []), ...(NodeChecks ?? [])]);
}

function isOnlyLiveness(checkIds: readonly string[]): boolean {
  return checkIds.length > 0 && checkIds.every((id) => id.toLowerCase() === 'serfhealth');
}

/** Reconciles the deprecated `Checks` with `NodeChecks`. A null `Checks` removes only the default check. */
function effectiveChecks(
  given: string[] | null | undefined,
  Checks: string[] | null = DEFAULT_CHECKS,
): { NodeChecks: string[]; Checks?: string[] } {
  const NodeChecks = given === undefined && Checks !== null ? DEFAULT_CHECKS : (given ?? []);
  if (Checks?.length === 0) return { NodeChecks: [] };
  const isDefault = Checks?.length === 1 && Checks[0] === DEFAULT_CHECKS[0];
  const isDropped = Checks === null || isDefault || NodeChecks.length === 0;
  return { NodeChecks, ...(!isDropped && { Checks }) };
}

const SECOND_NS = 1e9;

/**
 * Treats values below 1000 as seconds instead of nanoseconds, as some clients intend. Overflows like an
 * int64.
 */
function lockDelay(ns: number): number {
  if (ns >= 1000) return ns;
  return Number(BigInt.asIntN(64, BigInt(ns) * BigInt(SECOND_NS)));
}
