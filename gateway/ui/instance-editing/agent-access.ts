/** Finds out which agents the page can address. An agent applies every request to itself, whichever node it names. */

import { NO_AGENT } from '../../../shared/http/node-header.ts';
import { useLive } from '../scope.ts';

export const NODE_HEADER = 'X-Proconsul-Node';

const PROBE = {
  path: '/v1/agent/version',
  headers: { [NODE_HEADER]: NO_AGENT },
  everyMs: 600_000,
  isConfiguration: true,
} as const;

/** Only a gateway rejects an unknown agent's name. @returns undefined until it is known */
export function useIsGateway(): boolean | undefined {
  return useLive(PROBE, ({ text }) => text.startsWith('No agent named')).value;
}
