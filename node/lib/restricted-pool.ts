/** Detects a cluster that keeps tokens away from some members, whose announced roles and addresses prove nothing. */

import { failedWith, type Transport } from '../../shared/client/transport.ts';
import { DISCOVERY_HEADER } from '../../shared/model/gateway-status.ts';

const TIMEOUT_MS = 5000;

/**
 * @param settings the `DebugConfig` of the queried agent
 * @throws ConnectionError if the target does not respond, and RequestError if it refuses the connection
 */
export async function isPoolRestricted(
  client: Pick<Transport, 'send'>,
  settings: { readonly FloatingHosts?: readonly string[] } | undefined,
): Promise<boolean> {
  if (settings?.FloatingHosts?.length) return true;
  const options = { signal: AbortSignal.timeout(TIMEOUT_MS) };
  try {
    const { headers } = await client.send({ method: 'GET', path: '/ready', accept: [503], options });
    return headers.get(DISCOVERY_HEADER) === 'false';
  } catch (error) {
    // Only gateways have this endpoint.
    if (!failedWith(error, 'no-response', 'connection-limit', 'unknown')) return false;
    throw error;
  }
}
