/** Finds the operation that a request calls. */

import { textHash } from '../../shared/collections/text-hash.ts';
import type { Operation, Operations } from '../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';

/** @returns undefined if the table has no such operation */
export type FindOperation = (method: string, decodedPath: string) => Operation | undefined;

type Matcher = (path: string) => boolean;

/** Of several matching paths, the one with the longest literal text wins. */
export function operationFinder(operations: Operations): FindOperation {
  const groups = new Map<number, { readonly operation: Operation; readonly matches: Matcher }[]>();
  for (const operation of Object.values(operations).sort((a, b) => b.route.length - a.route.length)) {
    const group = groupOf(operation.path);
    groups.set(group, [...(groups.get(group) ?? []), { operation, matches: matcherOf(operation.route) }]);
  }
  return (method, path) =>
    groups.get(groupOf(path))?.find(({ operation, matches }) => operation.method === method && matches(path))
      ?.operation;
}

/** Searches the operations that agents serve. */
export const findOperation = operationFinder(OPERATIONS);

/** Most routes of a group differ in the last character before their parameter, which is cheaper to test than a pattern. */
function matcherOf(route: string): Matcher {
  const pattern = new RegExp(`^${route.replaceAll('.', '\\.').replaceAll('*', '.*')}$`, 's');
  const at = (route.includes('*') ? route.indexOf('*') : route.length) - 1;
  const code = route.charCodeAt(at);
  return (path) => at < path.length && path.charCodeAt(at) === code && pattern.test(path);
}

/** A hash of the first segment after `/v1/`, which is never a parameter. Other paths share one group. */
function groupOf(path: string): number {
  if (!path.startsWith('/v1/')) return 0;
  const end = path.indexOf('/', 4);
  return textHash(path.slice(4, end === -1 ? undefined : end));
}
