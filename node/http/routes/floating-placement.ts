/** The placement lookups of release 0.1.0, served from the RPCs that replaced theirs. */

import { notFound } from '../../../shared/errors.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { catalogHolders, floatingGet, floatingOnNode } from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveValue } from '../read.ts';
import { readOptions } from '../read-options.ts';
import { errorReply, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { requiredPathParameter } from './parts.ts';

/** Responds with the floating service that has the service or check ID. Needs `node:write` on its assigned node. */
export function floatingPlacement(request: HttpRequest, kind: 'service' | 'check'): Promise<Reply> {
  const id = requiredPathParameter(request, `Missing ${kind} ID`);
  const unknown = notFound(`No floating service has the ${kind} ID ${JSON.stringify(id)}`);
  const matches = (other: string): boolean => other.toLowerCase() === id.toLowerCase();
  const hasId = ({ service, checks }: FloatingPart): boolean =>
    kind === 'service' ? matches(service.ID) : checks.some(({ check }) => matches(check.CheckID));

  return serveValue(request, catalogHolders, { kind, id }, PLAIN_READ, async ({ Carrier: node }, headers) => {
    if (node === null) return errorReply(unknown, headers);
    const { backend } = request.context.dependencies;
    const { options } = readOptions(request, { neverBlocks: true });
    const ids = (await backend.read(floatingOnNode, { node }, options)).value.map((place) => place.id);
    const services = (await backend.read(floatingGet, { node, ids }, options)).value;
    const found = services.find(({ parts }) => parts.some(hasId));
    if (found === undefined) return errorReply(unknown, headers);
    return jsonReply({ ID: found.id, Node: node, Generation: found.generation }, request.isPretty, headers);
  });
}
