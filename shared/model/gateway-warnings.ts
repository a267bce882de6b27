/** Conditions that only a gateway sees, and that it reports to the leader for `doctor`. */

import { choice, type Static, struct, text } from './schema.ts';

export const GATEWAY_WARNINGS_PATH = '/v1/internal/proconsul/gateway-warnings';

export const GatewayWarning = struct('A condition that a gateway has reported.', {
  Kind: choice(
    'One of three kinds of ambiguous write, or many held requests from one address without a limit.',
    'shared-id',
    'taken-check-id',
    'unnamed-node',
    'held-requests',
  ),
  Gateway: text("The gateway's name."),
});
export type GatewayWarning = Static<typeof GatewayWarning>;

export type AmbiguityKind = Exclude<GatewayWarning['Kind'], 'held-requests'>;
