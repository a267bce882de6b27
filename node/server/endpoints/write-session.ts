/** `WriteSession.Open`: creates the session that scopes a client's idempotency keys. */

import { writeSessionOpen } from '../../rpc/endpoints.ts';
import { openWriteSession } from '../../state/write-sessions.ts';
import { logCommand } from '../writes/commands.ts';
import { writeByCommand } from './define.ts';

/** Generate four hex digits at a time, to stay within floating-point precision. */
const DIGIT_GROUPS = [0, 1, 2, 3];

export const opened = logCommand(
  'write-session-open',
  2,
  ({ tables, index, nowMs }, { id }: { id: string; nowMs: number }) => {
    openWriteSession(tables, id, index, nowMs);
    return id;
  },
);

export const writeSessionHandlers = [
  writeByCommand(writeSessionOpen, [opened], (_, { env }, tables) => {
    const draw = () =>
      DIGIT_GROUPS.map(() =>
        Math.floor(env.random.next() * 65_536)
          .toString(16)
          .padStart(4, '0'),
      ).join('');
    let id = draw();
    while (tables.writeSessions.get(id) !== undefined) id = draw();
    return opened({ id, nowMs: env.clock.nowMs() });
  }),
];
