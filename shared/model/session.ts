/** Wire schemas for sessions. */

import { INDEXES } from './catalog.ts';
import { duration, listOf, optional, orNull, required, type Static, struct, text } from './schema.ts';

/** The fields that a client sets when creating a session. */
export const SESSION_FIELDS = {
  Name: text(),
  Node: text(),
  LockDelay: duration("How long the session's locks cannot be acquired after it is invalidated."),
  Behavior: text(),
  TTL: text('Empty, or `10s` to `24h`.'),
  NodeChecks: orNull(listOf(text())),
  ServiceChecks: orNull(listOf(struct('', { ID: required(text()), Namespace: text() }, { drops: 'all' }))),
  Checks: optional(listOf(text('The legacy form of `NodeChecks`.'))),
};

export const Session = struct(
  'A session. `LockDelay` is nanoseconds.',
  { ID: text('', { format: 'uuid' }), ...SESSION_FIELDS, ...INDEXES },
  { name: 'Session' },
);
export type Session = Static<typeof Session>;

/**
 * The body of `PUT /v1/session/create`. An absent, empty and null check list each have a different meaning.
 */
export const SessionRequest = struct(
  'A session.',
  {
    ...SESSION_FIELDS,
    Node: optional(orNull(text("Defaults to the agent's node, or to no node through a gateway."))),
    LockDelay: duration(SESSION_FIELDS.LockDelay.doc, { default: 15e9 }),
    Behavior: text('', { known: ['release', 'delete'], default: 'release' }),
    NodeChecks: optional(orNull(listOf(text()))),
    Checks: optional(orNull(listOf(text()))),
  },
  { name: 'SessionRequest', drops: 'all' },
);
