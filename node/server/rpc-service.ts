/** Validates RPCs from other agents and dispatches them to the read and write paths. */

import { traced } from '../lib/telemetry.ts';
import { ENDPOINTS } from '../rpc/call-level.ts';
import { checkArguments } from '../rpc/endpoint.ts';
import type { RpcService } from '../rpc/serve.ts';
import { type ReadPath, unknownEndpoint } from './reads/read-path.ts';
import type { CountCall } from './request-limits.ts';
import type { ServerMetrics } from './server-metrics.ts';
import type { WritePath } from './writes/write-path.ts';

export function createRpcService(
  reads: ReadPath,
  writes: WritePath,
  metrics: Pick<ServerMetrics, 'rpcQuery' | 'rpcRequest' | 'rpcRequestError'>,
  count: CountCall = () => undefined,
): RpcService {
  const dispatch: RpcService['serve'] = async (request, signal, requester) => {
    const { kind } = request;
    metrics.rpcRequest.add();
    const endpoint = ENDPOINTS.get(request.name);
    if (endpoint === undefined) throw unknownEndpoint(request.name);
    checkArguments(endpoint, request.args);
    count(kind === 'write' ? 'write' : 'read', request.name, request.writer && request.args);
    if (kind === 'write') return { kind, result: await writes.apply(request) };
    metrics.rpcQuery.add();
    return reads.serve({ ...request, kind, signal, requester });
  };
  return {
    async serve(request, signal, requester) {
      const attributes = { 'rpc.method': request.name };
      const work = () => dispatch(request, signal, requester);
      try {
        return await traced('rpc.server', 'server', attributes, work, request.traceparent);
      } catch (error) {
        if (requester?.signal.aborted !== true) metrics.rpcRequestError.add();
        throw error;
      }
    },
  };
}
