/** `History.*`: recent changes. */

import type { HistoryPage, HistorySearch } from '../../../shared/model/history.ts';
import { AclFilter } from '../../acl/caller.ts';
import type { Steps } from '../../lib/steps.ts';
import type { AclView } from '../../rpc/access.ts';
import { historySearch } from '../../rpc/endpoints.ts';
import { visibleChange } from '../../rpc/visible.ts';
import { record, recordLeader } from '../../state/history/history.ts';
import { recentChanges } from '../../state/history/history-queries.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables } from './define.ts';

/** Records a new leader and sets the history's size limit. */
export const leaderRecorded = logCommand(
  'leader',
  (change, { node, historyBytes }: { node: string; historyBytes: number }): true => {
    recordLeader(change, node, historyBytes);
    return true;
  },
);

/** Records something that the leader has observed about a node. */
export const nodeNoted = logCommand(
  'node-note',
  (change, { node, detail }: { node: string; detail: string }): true => {
    record(change, 'node', 'changed', { Node: node, Detail: detail });
    change.watches.touch(topic.nodes);
    change.watches.touch(topic.node(node));
    return true;
  },
);

function search(tables: Tables, query: HistorySearch, view?: AclView): Steps<QueryResult<HistoryPage>> {
  const filter = view && new AclFilter(view.authorizer);
  return recentChanges(tables, query, filter && ((entry) => visibleChange(entry, filter)));
}

export const historyHandlers = [{ ...readFromTables(historySearch, search), queryFiltered: search }];
