/** `Session.*`, except renewal, which only resets a timer on the leader. */

import { refused } from '../../../shared/errors.ts';
import {
  DurationSyntaxError,
  formatDurationMs,
  NS_PER_MS,
  parseDurationNs,
} from '../../../shared/formats/durations.ts';
import { TRUSTED } from '../../acl/caller.ts';
import { runToCompletion, type Steps } from '../../lib/steps.ts';
import type { SessionCreateArgs } from '../../rpc/endpoints.ts';
import {
  sessionCreate,
  sessionDestroy,
  sessionGet,
  sessionList,
  sessionNodeSessions,
} from '../../rpc/endpoints.ts';
import { CRITICAL, PASSING, SERF_HEALTH, updateSessionChecks } from '../../state/catalog/checks.ts';
import { type Change, prefixed } from '../../state/change.ts';
import { compoundKey, nameKey } from '../../state/collections/byte-text.ts';
import type { SessionOwner } from '../../state/records.ts';
import { sessionOwner } from '../../state/sessions/session-owners.ts';
import type { NewSession } from '../../state/sessions/sessions.ts';
import {
  allSessions,
  CLUSTER,
  checkIdsOf,
  createSession,
  invalidateSession,
  isBulkInvalidation,
  sessionById,
  sessionsOfNode,
} from '../../state/sessions/sessions.ts';
import type { Tables } from '../../state/tables.ts';
import { logCommand } from '../commands/commands.ts';
import type { HandlerContext, Requester } from '../handlers.ts';
import { resolveReference } from '../virtual-agent/references.ts';
import { readFromTables, writeByCommand } from './define.ts';
import { freeId } from './free-id.ts';

type SessionRequest = Omit<SessionCreateArgs, 'Floating'>;

const MAX_TTL_MS = 24 * 3600_000;

const sessionCreated = logCommand(
  'session-create',
  (change, { session }: { session: NewSession; nowMs?: number }) => {
    return startSession(change, session);
  },
);

/**
 * A separate command, so that a server without cluster-scoped sessions stops instead of rejecting it and
 * diverging.
 */
const clusterSessionCreated = logCommand(
  'cluster-session-create',
  (change, { session }: { session: NewSession }) => {
    return startSession(change, session);
  },
);

const ownedSessionCreated = logCommand(
  'owned-session-create',
  (change, { session }: { session: NewSession }) => {
    const owner = change.by === '' ? undefined : sessionOwner(change.tables, change.by);
    return startSession(change, session, owner);
  },
);

export const sessionEnded = logCommand(
  'session-destroy',
  function* (change, { id }: { id: string; nowMs: number }): Steps<true> {
    const session = change.tables.sessions.get(id.toLowerCase());
    yield* invalidateSession(change, id);
    if (session !== undefined) yield* updateSessionChecks(change, [session], CRITICAL);
    return true;
  },
  (tables, { id }) => isBulkInvalidation(tables, [{ ID: id }]),
);

export const sessionHandlers = [
  readFromTables(sessionGet, (tables, args) => sessionById(tables, args.id)),
  readFromTables(sessionList, allSessions),
  readFromTables(sessionNodeSessions, (tables, args) => sessionsOfNode(tables, args.node)),
  writeByCommand(
    sessionCreate,
    [sessionCreated, clusterSessionCreated, ownedSessionCreated],
    (args, context, tables, requester) => {
      const { Floating, ...given } = args;
      if (Floating !== true && given.Node === '') throw refused('Must provide Node');
      const session = newSession(
        Floating === true ? asMeant(given, context, tables, requester) : given,
        context,
        tables,
      );
      if (Floating === true) return ownedSessionCreated({ session });
      return session.Node === CLUSTER ? clusterSessionCreated({ session }) : sessionCreated({ session });
    },
  ),
  writeByCommand(sessionDestroy, [sessionEnded], ({ id }, { env }) => {
    if (id === '') throw refused('Must provide ID');
    return sessionEnded({ id, nowMs: env.clock.nowMs() });
  }),
];

function startSession(change: Change, session: NewSession, owner?: SessionOwner): string {
  prefixed('apply failed: ', () => createSession(change, session, owner));
  runToCompletion(updateSessionChecks(change, [session], PASSING));
  return session.ID;
}

/** Without gossip, the catalog's `serfHealth` says whether an agent is alive. */
const NO_GOSSIP = { get: () => undefined };

/** Hosts may share a check ID, so a session through a gateway names the caller's check. @throws ConsulError */
function asMeant(
  args: SessionRequest,
  { env }: HandlerContext,
  tables: Tables,
  { address, caller }: Omit<Requester, 'token'> = { address: '', caller: TRUSTED },
): SessionRequest {
  const sources = { tables, caller, agents: NO_GOSSIP, selection: {}, nowMs: env.clock.nowMs() };
  const storedIds = new Map<string, string>();
  const holders: string[] = [];
  for (const id of new Set(checkIdsOf(args))) {
    const meant = resolveReference(sources, { kind: 'check', id }, address);
    if (meant === undefined) continue;
    if (meant.kind === 'refused') throw meant.error;
    storedIds.set(id, meant.id);
    if (meant.floating === undefined) holders.push(...meant.agents.map(({ node }) => node));
  }
  const stored = (id: string) => storedIds.get(id) ?? id;
  const { Checks, NodeChecks, ServiceChecks } = args;
  const checks = {
    ...(Checks && { Checks: Checks.map(stored) }),
    ...(NodeChecks && { NodeChecks: NodeChecks.map(stored) }),
    ...(ServiceChecks && {
      ServiceChecks: ServiceChecks.map((check) => ({ ...check, ID: stored(check.ID) })),
    }),
  };
  return withResolvedNode({ ...args, ...checks }, tables, holders);
}

/**
 * Picks the node for a session created without one. It is cluster-scoped unless it names an agent's own
 * check; then it belongs to that agent, which alone knows the check's status.
 *
 * @param holders the agents whose own checks the caller means
 */
function withResolvedNode(args: SessionRequest, tables: Tables, holders: readonly string[]): SessionRequest {
  const wanted = checkIdsOf(args).map(nameKey);
  const named = wanted.filter((id) => id !== SERF_HEALTH);
  if (holders.length > 0 || !named.every((id) => tables.floatingByCheck.get(id))) {
    const has = (nodeKey: string, id: string) => tables.checks.get(compoundKey(nodeKey, id)) !== undefined;
    const hasAll = (nodeKey: string) => named.every((id) => has(nodeKey, id));
    const Node =
      holders.find((name) => hasAll(nameKey(name))) ??
      tables.nodes.values().find(({ key }) => hasAll(key))?.node.Node;
    if (Node !== undefined) return { ...args, Node };
  }
  // Drop `serfHealth`: the health of an arbitrary agent says nothing about the client's machine.
  const withoutSerfHealth = (ids: readonly string[]) => ids.filter((id) => nameKey(id) !== SERF_HEALTH);
  const { NodeChecks, Checks } = args;
  return {
    ...args,
    Node: CLUSTER,
    NodeChecks: withoutSerfHealth(NodeChecks ?? []),
    ...(Checks && { Checks: withoutSerfHealth(Checks) }),
  };
}

/**
 * Builds the session to log, with a unique ID.
 *
 * @throws ConsulError with Consul's messages and validation order
 */
function newSession(args: SessionRequest, context: HandlerContext, tables: Tables): NewSession {
  const Behavior = args.Behavior || 'release';
  if (Behavior !== 'release' && Behavior !== 'delete')
    throw refused(`Invalid Behavior setting '${Behavior}'`);
  if (args.TTL !== '') checkTtl(args.TTL, context.sessionTtlMinMs);
  const isTaken = (id: string) => tables.sessions.get(id) !== undefined;
  return { ID: freeId('', 'Session: ID', isTaken, context.env.random), ...args, Behavior };
}

function checkTtl(text: string, shortestMs: number): void {
  let ttlNs: number;
  try {
    ttlNs = parseDurationNs(text);
  } catch (thrown) {
    if (thrown instanceof DurationSyntaxError) {
      throw refused(`Session TTL '${text}' invalid: ${thrown.message}`);
    }
    throw thrown;
  }
  // A TTL of zero is no TTL.
  if (ttlNs === 0) return;
  if (ttlNs < shortestMs * NS_PER_MS || ttlNs > MAX_TTL_MS * NS_PER_MS) {
    const bounds = `[${formatDurationMs(shortestMs)}=${formatDurationMs(MAX_TTL_MS)}]`;
    throw refused(`Invalid Session TTL '${ttlNs}', must be between ${bounds}`);
  }
}
