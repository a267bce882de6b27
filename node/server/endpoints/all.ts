/** The handlers of all endpoints that read the state store or write through the Raft log. */

import type { AnyHandler, AnyReadHandler, AnyWriteHandler } from '../handlers.ts';
import { aclMethodHandlers } from './acl-method.ts';
import { aclPolicyHandlers } from './acl-policy.ts';
import { aclResolveHandler } from './acl-resolve.ts';
import { aclTokenHandlers } from './acl-token.ts';
import { autopilotHandlers } from './autopilot.ts';
import { catalogHandlers } from './catalog.ts';
import { configEntryHandlers } from './config-entry.ts';
import { connectHandlers } from './connect.ts';
import { coordinateHandlers } from './coordinate.ts';
import { dumpHandlers } from './dump.ts';
import { floatingHandlers } from './floating.ts';
import { healthHandlers } from './health.ts';
import { historyHandlers } from './history.ts';
import { kvHandlers } from './kv.ts';
import { kvVersionHandlers } from './kv-versions.ts';
import { migrationHandlers } from './migration.ts';
import { preparedQueryHandlers } from './prepared-query.ts';
import { sessionHandlers } from './session.ts';
import { txnHandlers } from './txn.ts';
import { undoHandlers } from './undo.ts';
import { virtualAgentListHandlers } from './virtual-agent-lists.ts';
import { writeSessionHandlers } from './write-session.ts';

const HANDLERS: readonly AnyHandler[] = [
  ...aclMethodHandlers,
  ...aclPolicyHandlers,
  ...aclTokenHandlers,
  aclResolveHandler,
  ...autopilotHandlers,
  ...catalogHandlers,
  ...configEntryHandlers,
  ...connectHandlers,
  ...coordinateHandlers,
  ...dumpHandlers,
  ...floatingHandlers,
  ...healthHandlers,
  ...historyHandlers,
  ...kvHandlers,
  ...kvVersionHandlers,
  ...undoHandlers,
  ...migrationHandlers,
  ...preparedQueryHandlers,
  ...sessionHandlers,
  ...txnHandlers,
  ...virtualAgentListHandlers,
  ...writeSessionHandlers,
];

/** Each may throw a `ConsulError` for arguments that Consul refuses. */
export const READ_HANDLERS = HANDLERS.filter((each): each is AnyReadHandler => 'query' in each);

export const WRITE_HANDLERS = HANDLERS.filter((each): each is AnyWriteHandler => 'command' in each);
