/** `/v1/kv-versioning`, `/v1/kv-versions`, `/v1/kv-deleted` and `/v1/kv-rollback`. */

import { ConsulError } from '../../../shared/errors.ts';
import {
  kvDeletedKeys,
  kvRollback,
  kvVersioningDisable,
  kvVersioningEnable,
  kvVersioningList,
  kvVersionsGet,
  kvVersionsPurge,
} from '../../rpc/endpoints.ts';
import { KV_READ, serveRead } from '../read.ts';
import { booleanReply, jsonReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { integerParameter, requiredPathParameter, withoutNamespaces, write } from './parts.ts';

export const kvVersionHandlers = withoutNamespaces({
  kvVersioningList: (request) => serveRead(request, kvVersioningList, {}, KV_READ),
  kvVersionsGet: (request) => serveRead(request, kvVersionsGet, { key: keyOf(request) }, KV_READ),
  kvDeletedKeys: (request) => serveRead(request, kvDeletedKeys, { prefix: request.rest }, KV_READ),
  async kvVersioningEnable(request) {
    const args = { prefix: request.rest, maxBytes: integerParameter(request, 'max-bytes') };
    return booleanReply(await write(request, kvVersioningEnable, args), request.isPretty);
  },
  async kvVersioningDisable(request) {
    return booleanReply(
      await write(request, kvVersioningDisable, { prefix: request.rest }),
      request.isPretty,
    );
  },
  async kvVersionsPurge(request) {
    const isPrefix = request.query.has('recurse');
    const key = isPrefix ? request.rest : keyOf(request);
    return jsonReply(await write(request, kvVersionsPurge, { key, isPrefix }), request.isPretty);
  },
  async kvRollback(request) {
    const key = keyOf(request);
    const version = integerParameter(request, 'version') ?? 0;
    const outcome = await write(request, kvRollback, { key, version, cas: integerParameter(request, 'cas') });
    if (outcome !== 'missing') return booleanReply(outcome === 'restored', request.isPretty);
    const missing = version === 0 ? 'previous version' : `version ${version}`;
    throw new ConsulError('refused', 404, `Key ${JSON.stringify(key)} has no ${missing}`);
  },
});

function keyOf(request: HttpRequest): string {
  return requiredPathParameter(request, 'Missing key name');
}
