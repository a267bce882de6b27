/** User events in the agent's internal form and in `/v1/event` responses. */

import { int, orNull, type Static, struct, text, uint64 } from './schema.ts';

export interface NewUserEvent {
  readonly name: string;
  /** Null if the event has no payload. */
  readonly payload: Uint8Array | null;
  /** Regular expressions for the node name, service ID and tag. '' matches everything. */
  readonly nodeFilter: string;
  readonly serviceFilter: string;
  readonly tagFilter: string;
}

export interface UserEvent extends NewUserEvent {
  /** UUID, lower case. */
  readonly id: string;
  readonly version: number;
  /** The Lamport time of a received event, or 0 for one that has just been fired. */
  readonly lTime: bigint;
}

export const EventEntry = struct(
  'A user event.',
  {
    ID: text('', { format: 'uuid' }),
    Name: text(),
    Payload: orNull(text('', { format: 'base64' })),
    NodeFilter: text(),
    ServiceFilter: text(),
    TagFilter: text(),
    Version: int(),
    LTime: uint64('Lamport time; 0 for an event that was only just fired.'),
  },
  { name: 'Event' },
);
export type EventEntry = Static<typeof EventEntry>;
