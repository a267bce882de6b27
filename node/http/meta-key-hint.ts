/** Names the setting in a warning header, because the refusal of an extended Meta key keeps Consul's text. */

import { keyRefusalIn, META_KEYS_HINT } from '../../shared/catalog/meta-keys.ts';
import { messageOf } from '../../shared/errors.ts';
import { warningHeaders } from '../../shared/http/warning-header.ts';
import { errorReply, type Reply } from './reply.ts';

export function metaKeyHint(errors: readonly string[]): string[] {
  const isDue = errors.some((text) => /Invalid Service ?Meta/.test(text) && keyRefusalIn(text) !== undefined);
  return warningHeaders(isDue ? [META_KEYS_HINT] : []);
}

/** @throws the error, unless it refuses an extended key */
export function explainKeyRefusal(error: unknown): Reply {
  const headers = metaKeyHint([messageOf(error)]);
  if (headers.length === 0) throw error;
  return errorReply(error, headers);
}
