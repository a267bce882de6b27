/** What the instance lists share: `?passing`, and `?changes`, with which a gateway's change streams avoid reading a whole service again. */

import { badRequest } from '../../../shared/errors.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import type { InstanceChanges } from '../../../shared/model/catalog.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { CACHED_DISCOVERY, DISCOVERY, serveRead } from '../read.ts';
import { readOptions } from '../read-options.ts';
import type { Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

/** Responds with the changes after `?index` if the request asks for them and the servers can tell, or else with the list. */
export function serveInstances<Args extends { readonly kind: string }, Entry>(
  request: HttpRequest,
  list: ReadEndpoint<Args, Entry[]>,
  changes: ReadEndpoint<NoInfer<Args> & { kind: 'service'; since: number }, InstanceChanges<Entry>>,
  args: Args,
): Promise<Reply> {
  const { query } = request;
  if (!query.has('changes') || args.kind !== 'service' || query.text('peer') !== '')
    return serveRead(request, list, args, CACHED_DISCOVERY);
  const since = Math.min(readOptions(request, DISCOVERY).options.minIndex ?? 0, Number.MAX_SAFE_INTEGER);
  return serveRead(request, changes, { ...args, kind: 'service', since }, DISCOVERY);
}

/** `?passing`: an empty value is true. */
export function passingOnly(request: HttpRequest): boolean {
  const value = request.query.get('passing');
  if (value === undefined) return false;
  if (value === '') return true;
  const parsed = parseBool(value);
  if (parsed !== undefined) return parsed;
  readOptions(request, DISCOVERY);
  throw badRequest('Invalid value for ?passing');
}
