/** Adapts the CLI's HTTP client to the registry functions that it shares with the web UI. */

import { text } from 'node:stream/consumers';
import type { Send } from '../../../../shared/apply/registry.ts';
import type { ApiClient } from '../../api-client.ts';

export function senderFor(client: ApiClient): Send {
  return async (request) => text(await client.open(request));
}
