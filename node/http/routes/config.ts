/** `/v1/config`. */

import { badRequest, notFound } from '../../../shared/errors.ts';
import { requireAddressable } from '../../../shared/http/id-paths.ts';
import { isConfigEntryKind } from '../../../shared/model/config-entry.ts';
import { configEntryApply, configEntryGet, configEntryList } from '../../rpc/endpoints.ts';
import { decodeConfigEntry } from '../config-entry-body.ts';
import { PLAIN_READ, serveRead } from '../read.ts';
import { booleanReply, errorReply, jsonReply, type Reply, rawJsonReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { parseGoUint, withoutNamespaces, write } from './parts.ts';

export const configHandlers = withoutNamespaces({
  configPut: apply,
  configList: get,
  configGet: get,
  configDelete: remove,
});

async function apply(request: HttpRequest): Promise<Reply> {
  const entry = decodeConfigEntry(await request.jsonBody());
  requireAddressable(entry.Name);
  const cas = request.query.get('cas');
  const args =
    cas === undefined
      ? ({ op: 'upsert', entry } as const)
      : ({ op: 'cas', entry, index: parseGoUint(cas) } as const);
  return booleanReply(await write(request, configEntryApply, args), request.isPretty);
}

function get(request: HttpRequest): Promise<Reply> {
  const { kind, name } = parts(request.rest);
  if (name === undefined)
    return serveRead(request, configEntryList, { kind, filter: request.query.text('filter') }, PLAIN_READ);
  const missing = notFound(`Config entry not found for ${JSON.stringify(kind)} / ${JSON.stringify(name)}`);
  return serveRead(request, configEntryGet, { kind, name }, PLAIN_READ, (reply, headers) =>
    reply.isEmpty ? errorReply(missing, headers) : rawJsonReply(reply.body, headers),
  );
}

async function remove(request: HttpRequest): Promise<Reply> {
  const { kind, name } = parts(request.rest);
  if (name === undefined) throw notFound('Must provide both a kind and name to delete');
  if (!isConfigEntryKind(kind)) throw badRequest(`invalid config entry kind: ${kind}`);
  const cas = request.query.get('cas');
  const only = cas === undefined ? undefined : { index: parseGoUint(cas) };
  const isDone = await write(request, configEntryApply, { op: 'delete', kind, name, ...only });
  return only === undefined ? jsonReply({}, request.isPretty) : booleanReply(isDone, request.isPretty);
}

/** `kind/name`; the name may hold slashes and may be absent. */
function parts(path: string): { kind: string; name: string | undefined } {
  const slash = path.indexOf('/');
  return slash < 0
    ? { kind: path, name: undefined }
    : { kind: path.slice(0, slash), name: path.slice(slash + 1) };
}
