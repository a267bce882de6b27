/** Conditions that only a gateway sees, and that it reports to the leader for `doctor`. */

import { choice, type Static, struct, text } from './schema.ts';

export const GATEWAY_WARNINGS_PATH = '/v1/internal/proconsul/gateway-warnings';

export const GatewayWarning = struct('A condition that a gateway has reported.', {
  Kind: choice(
    'One of three kinds of ambiguous write, many held requests from one address without a limit, an expiring or expired certificate, a rejected token, or an unreachable agent.',
    'shared-id',
    'taken-check-id',
    'unnamed-node',
    'held-requests',
    'certificate-ends',
    'certificate-ended',
    'token-rejected',
    'dns-token-rejected',
    'agent-unreachable',
  ),
  Gateway: text("The gateway's name."),
});
export type GatewayWarning = Static<typeof GatewayWarning>;

export type AmbiguityKind = Extract<GatewayWarning['Kind'], 'shared-id' | 'taken-check-id' | 'unnamed-node'>;
