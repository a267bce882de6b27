/** `/v1/health/*`. */

import {
  healthChecksInState,
  healthNodeChecks,
  healthServiceChanges,
  healthServiceChecks,
  healthServiceNodes,
} from '../../rpc/endpoints.ts';
import { DISCOVERY, listModifiers, serveRead } from '../read.ts';
import type { Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { tagsOf } from './catalog.ts';
import { passingOnly, serveInstances } from './instance-changes.ts';
import { requiredPathParameter, withoutNamespaces } from './parts.ts';

export const healthHandlers = withoutNamespaces({
  healthNode: (request) => {
    const node = requiredPathParameter(request, 'Missing node name', DISCOVERY);
    return serveRead(request, healthNodeChecks, { node, filter: request.query.text('filter') }, DISCOVERY);
  },
  healthChecks: (request) => {
    const service = requiredPathParameter(request, 'Missing service name', DISCOVERY);
    return serveRead(request, healthServiceChecks, { ...listModifiers(request), service }, DISCOVERY);
  },
  healthState: (request) => {
    const state = requiredPathParameter(request, 'Missing check state', DISCOVERY);
    return serveRead(request, healthChecksInState, { ...listModifiers(request), state }, DISCOVERY);
  },
  healthService: (request) => instances(request, 'service'),
  healthConnect: (request) => instances(request, 'connect'),
  healthIngress: (request) => instances(request, 'ingress'),
});

function instances(request: HttpRequest, kind: 'service' | 'connect' | 'ingress'): Promise<Reply> {
  const args = {
    ...listModifiers(request),
    service: requiredPathParameter(request, 'Missing service name', DISCOVERY),
    tags: tagsOf(request, kind),
    kind,
    passingOnly: passingOnly(request),
  };
  return serveInstances(request, healthServiceNodes, healthServiceChanges, args);
}
