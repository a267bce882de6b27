/** The keyring result that both servers and client agents return. */

import type { KeyOperationResult } from '../gossip/types.ts';
import type { KeyringResult } from '../rpc/endpoints.ts';

/** Converts one pool's result to the API format. */
export function toKeyringResult(
  result: KeyOperationResult,
  datacenter: string,
  isWan: boolean,
): KeyringResult {
  return {
    WAN: isWan,
    Datacenter: datacenter,
    Messages: result.messages,
    Keys: result.keys,
    PrimaryKeys: result.primaryKeys,
    NumNodes: result.numNodes,
    Error: result.error ?? '',
  };
}
