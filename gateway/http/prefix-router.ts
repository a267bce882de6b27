/**
 * A Hono router for a few literal paths and prefixes. Hono's default router uses each path as a property name, so V8
 * would add every requested key and service to its string table.
 */

import { METHOD_NAME_ALL, type Result, type Router, UnsupportedPathError } from 'hono/router';

interface Entry<T> {
  readonly method: string;
  readonly path: string;
  /** Set for `path/*`, which also matches `path` itself. */
  readonly prefix: string | undefined;
  readonly match: [T, Record<string, string>];
}

export class PrefixRouter<T> implements Router<T> {
  readonly name = 'PrefixRouter';
  readonly #entries: Entry<T>[] = [];

  /** @throws UnsupportedPathError for parameters, and for a wildcard other than a final `/*` */
  add(method: string, pattern: string, handler: T): void {
    const path = pattern.replace(/\/\*$/, '');
    if (/[:*]/.test(path)) throw new UnsupportedPathError(pattern);
    const prefix = path === pattern ? undefined : path && `${path}/`;
    this.#entries.push({ method, path, prefix, match: [handler, {}] });
  }

  match(method: string, path: string): Result<T> {
    const matches: Entry<T>['match'][] = [];
    for (const entry of this.#entries) {
      const isPath = path === entry.path || (entry.prefix !== undefined && path.startsWith(entry.prefix));
      if (isPath && (entry.method === METHOD_NAME_ALL || entry.method === method)) matches.push(entry.match);
    }
    return [matches];
  }
}
