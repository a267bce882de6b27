/** `/v1/snapshot`: saves and restores the server state as an archive. */

import { warningHeaders } from '../../../shared/http/warning-header.ts';
import type { SnapshotOptions } from '../../rpc/snapshots.ts';
import { EMPTY_OK, errorReply, metaHeaders, type Reply, type StreamReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

/** One for the floating services, and one for each initial token. A gateway adds none. */
const MAX_RESTORE_WARNINGS = 5;

export const snapshotHandlers = {
  snapshotSave: save,
  snapshotRestore: (request: HttpRequest) => restore(request, false),
  snapshotRestoreExact: (request: HttpRequest) => restore(request, true),
};

async function save(request: HttpRequest): Promise<StreamReply> {
  const { agent } = request.context.dependencies;
  const saved = await agent.saveSnapshot(optionsOf(request));
  return {
    status: 200,
    headers: ['Content-Type', 'application/x-gzip', ...metaHeaders(saved.meta, undefined)],
    stream: saved.archive,
  };
}

async function restore(request: HttpRequest, isExact: boolean): Promise<Reply> {
  const { agent } = request.context.dependencies;
  try {
    const warnings = await agent.restoreSnapshot({ ...optionsOf(request), isExact }, request.bodyStream());
    return { ...EMPTY_OK, headers: [...EMPTY_OK.headers, ...warningHeaders(warnings, MAX_RESTORE_WARNINGS)] };
  } catch (error) {
    await request.dropBody();
    return { ...errorReply(error), closes: true };
  }
}

function optionsOf(request: HttpRequest): SnapshotOptions {
  return { datacenter: request.datacenter(), token: request.token(), isStale: request.query.has('stale') };
}
