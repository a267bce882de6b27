/** `WriteSession.Open`: creates the session that scopes a client's idempotency keys. */

import { writeSessionOpen } from '../../rpc/endpoints.ts';
import { IDLE_MS, openWriteSession } from '../../state/writes/write-sessions.ts';
import { type Stamp, storeCommand } from '../commands/commands.ts';
import { writeByCommand } from './define.ts';

/** A gateway's session ID is its secret, so the bytes come from the secure generator. */
const ID_BYTES = 8;

export const opened = storeCommand(
  'write-session-open',
  (store, { id, by = '', nowMs }: Stamp & { id: string; nowMs: number }, index) => {
    store.change(index, nowMs, ({ tables }) => openWriteSession(tables, id, by, index, nowMs), by);
    return id;
  },
);

export const writeSessionHandlers = [
  writeByCommand(writeSessionOpen, [opened], (_, { clockGuard, env }, tables) => {
    const draw = () => Buffer.from(env.random.bytes(ID_BYTES)).toString('hex');
    let id = draw();
    while (tables.writeSessions.get(id) !== undefined) id = draw();
    // The command evicts the sessions that are idle at its time, so a doubtful time is capped.
    const nowMs =
      clockGuard.trustedNowMs() ??
      Math.min(env.clock.nowMs(), ...tables.writeSessions.values().map(({ usedMs }) => usedMs + IDLE_MS));
    return opened({ id, nowMs });
  }),
];
