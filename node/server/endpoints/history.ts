/** `History.*`: recent changes. */

import { type HistoryQuery, MAX_HISTORY_SCAN } from '../../../shared/model/history.ts';
import { historyList } from '../../rpc/endpoints.ts';
import { record, recordLeader } from '../../state/history/history.ts';
import { recentChanges } from '../../state/history/history-queries.ts';
import { topic } from '../../state/topics.ts';
import { logCommand } from '../commands/commands.ts';
import { aggregated, readFromTables } from './define.ts';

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

const list = readFromTables(historyList, recentChanges);

export const historyHandlers = [
  // Apply the limit after ACL filtering, since the newest entries may not be visible to the caller.
  aggregated(
    list,
    list,
    (query) => (query.limit === MAX_HISTORY_SCAN ? undefined : { ...query, limit: MAX_HISTORY_SCAN }),
    (entries, { limit }: HistoryQuery) => entries.slice(0, limit),
  ),
];
