/** Finds the operation that a request calls. */

import type { Operation, Operations } from '../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';

/** @returns undefined if the table has no such operation */
export type FindOperation = (method: string, decodedPath: string) => Operation | undefined;

/** Of several matching paths, the one with the longest literal text wins. */
export function operationFinder(operations: Operations): FindOperation {
  const groups = new Map<string, { readonly operation: Operation; readonly pattern: RegExp }[]>();
  for (const operation of Object.values(operations).sort((a, b) => b.route.length - a.route.length)) {
    const group = groupOf(operation.path);
    groups.set(group, [...(groups.get(group) ?? []), { operation, pattern: patternOf(operation.route) }]);
  }
  return (method, path) =>
    groups
      .get(groupOf(path))
      ?.find(({ operation, pattern }) => operation.method === method && pattern.test(path))?.operation;
}

/** Searches the operations that agents serve. */
export const findOperation = operationFinder(OPERATIONS);

function patternOf(route: string): RegExp {
  return new RegExp(`^${route.replaceAll('.', '\\.').replaceAll('*', '.*')}$`, 's');
}

/** The first segment after `/v1/`, which is never a parameter. Other paths share one group. */
function groupOf(path: string): string {
  if (!path.startsWith('/v1/')) return '';
  const end = path.indexOf('/', 4);
  return path.slice(4, end === -1 ? undefined : end);
}
