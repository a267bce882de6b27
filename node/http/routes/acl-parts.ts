/** Helpers shared by the ACL routes. */

import { badRequest, ConsulError, notFound } from '../../../shared/errors.ts';
import type { Schema } from '../../../shared/model/schema.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { PLAIN_READ, serveValue } from '../read.ts';
import { errorReply, jsonReply, type Reply } from '../reply.ts';
import { type HttpRequest, NO_NAMESPACES } from '../request.ts';
import type { Handler, Handlers } from '../router.ts';
import { decodeBytes } from './parts.ts';

export function aclDisabled(): never {
  throw new ConsulError('acl-disabled', 401, 'ACL support disabled');
}

/** Wraps handlers to return 401 while ACLs are disabled. */
export function requiringAcls<Id extends string>(handlers: Handlers<Id>): Handlers<Id> {
  const guarded = new Map(
    Object.values<Handler>(handlers).map((handler): [Handler, Handler] => [
      handler,
      (request) => (request.context.config.acl.enabled ? handler(request) : aclDisabled()),
    ]),
  );
  const changed = Object.entries<Handler>(handlers).map(([id, handler]) => [id, guarded.get(handler)]);
  return Object.fromEntries(changed) as Handlers<Id>;
}

/** Returns the ID from the path. @throws ConsulError 400 if the body has a different one */
export function sameId(given: string, inPath: string, what: string): string {
  if (given === '' || given === inPath) return inPath;
  throw badRequest(`${what} in URL and payload do not match`);
}

/** @throws ConsulError 400 `Token decoding failed: …` */
export async function bodyOf<T>(request: HttpRequest, shape: Schema<T>, what: string): Promise<T> {
  try {
    return decodeBytes(await request.jsonBody(), shape, `${what} decoding failed: `);
  } catch (error) {
    const isNamespace = error instanceof ConsulError && error.message.endsWith('unknown field "Namespace"');
    throw isNamespace ? badRequest(`${error.message} - ${NO_NAMESPACES}`) : error;
  }
}

/** Serves one object, or a 404 that names the object type. */
export function serveOne<Args, Result>(
  request: HttpRequest,
  endpoint: ReadEndpoint<Args, Result | null>,
  args: Args,
  what: string,
): Promise<Reply> {
  return serveValue(request, endpoint, args, PLAIN_READ, (found, headers) =>
    found === null
      ? errorReply(notFound(`Requested ${what} does not exist: ACL not found`))
      : jsonReply(found, request.isPretty, headers),
  );
}
