/** `Undo.*`: previous values. They are restored with ordinary writes. */

import { undoList, undoStatusGet } from '../../rpc/endpoints.ts';
import { undoItems, undoStatus } from '../../state/undo/queries.ts';
import type { UndoSettings } from '../../state/undo/records.ts';
import { configureUndo, dropValues, type RevisionId } from '../../state/undo/revisions.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables } from './define.ts';

export const undoConfigured = logCommand(
  'undo-configure',
  (change, { settings }: { settings: UndoSettings | null }) => configureUndo(change, settings),
);

export const undoDropped = logCommand('undo-drop', (change, { ids }: { ids: readonly RevisionId[] }) =>
  dropValues(change, ids),
);

export const undoHandlers = [readFromTables(undoList, undoItems), readFromTables(undoStatusGet, undoStatus)];
