/** Writes through a gateway that do not say which host they are meant for. */

import { choice, type Static, struct, text } from './schema.ts';

export const AMBIGUOUS_WRITES_PATH = '/v1/internal/proconsul/ambiguous-writes';

export const AmbiguousWrite = struct('An ambiguous write that a gateway has accepted.', {
  Kind: choice('What made it ambiguous.', 'shared-id', 'taken-check-id', 'unnamed-node'),
  Gateway: text("The gateway's name."),
});
export type AmbiguousWrite = Static<typeof AmbiguousWrite>;
