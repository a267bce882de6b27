/** Routes a normalized path by exact match, then by longest prefix. */

import type { Operation } from '../../shared/model/api/operation.ts';
import { RESTRICTING_PARAMETERS } from '../../shared/model/api/parameters.ts';
import type { RequiredPermission } from '../acl/caller.ts';
import type { Reply, StreamReply } from './reply.ts';
import type { HttpRequest } from './request.ts';

export interface Handler {
  (request: HttpRequest): Reply | StreamReply | Promise<Reply | StreamReply>;
  /** The handler deals with OPTIONS and unsupported methods itself. */
  readonly answersMethods?: true;
}

/** Keyed by operation ID. */
export type Handlers<Id extends string = string> = Readonly<Record<Id, Handler>>;

/** Returns the required permissions, given the agent's node name. */
export type PermissionsForNode = (node: string) => readonly RequiredPermission[];

export interface Route {
  /** An exact path, or a prefix if it ends in a slash. */
  readonly path: string;
  /** By method. */
  readonly handlers: Map<string, Handler>;
  /** Per method, the unsupported query parameters that would restrict a result or a write. */
  readonly refused: Map<string, readonly string[]>;
  /** Per method, the permissions checked before the handler runs. See `permissions.ts`. */
  readonly needs: Map<string, PermissionsForNode>;
  /** `OPTIONS,GET,PUT`, in the order of the operations. */
  allow: string;
  /** Fallback handler for all other methods. */
  anyMethod?: Handler;
}

type RoutedOperation = Pick<Operation, 'method' | 'path'> & Partial<Pick<Operation, 'query'>>;

export type RouteMatch = Route | 'add-slash' | undefined;

export class Router {
  readonly #exact = new Map<string, Route>();
  readonly #prefixes = new Map<string, Route>();
  /** The prefixes without their trailing slash. */
  readonly #barePrefixes: ReadonlySet<string>;
  readonly #longestPrefix: number;

  /**
   * Each operation is routed by the part of its path before the first parameter.
   *
   * @throws Error if operations that share a route and a method have different handlers
   */
  constructor(
    operations: Readonly<Record<string, RoutedOperation>>,
    handlers: Handlers,
    needsOf: (operation: string) => PermissionsForNode | undefined = () => undefined,
  ) {
    for (const [id, operation] of Object.entries(operations)) {
      const handler = handlers[id];
      if (handler === undefined) continue;
      const route = this.#add(operation.path.replace(/\{.*/, ''), operation, handler);
      const needs = needsOf(id);
      if (needs !== undefined) route.needs.set(operation.method, needs);
    }
    this.#barePrefixes = new Set([...this.#prefixes.keys()].map((path) => path.slice(0, -1)));
    this.#longestPrefix = Math.max(0, ...[...this.#prefixes.keys()].map((path) => path.length));
  }

  #add(path: string, { method, query = [] }: RoutedOperation, handler: Handler): Route {
    const table = path.endsWith('/') ? this.#prefixes : this.#exact;
    const route: Route = table.get(path) ?? {
      path,
      handlers: new Map(),
      refused: new Map(),
      needs: new Map(),
      allow: 'OPTIONS',
    };
    table.set(path, route);
    const limiting: readonly string[] = route.refused.get(method) ?? RESTRICTING_PARAMETERS;
    const supported: readonly string[] = query;
    route.refused.set(
      method,
      limiting.filter((name) => !supported.includes(name)),
    );
    const existing = route.handlers.get(method);
    if (existing === handler) return route;
    if (existing !== undefined) throw new Error(`${method} ${path} has two handlers`);
    route.handlers.set(method, handler);
    if (handler.answersMethods === true) route.anyMethod = handler;
    route.allow += `,${method}`;
    return route;
  }

  /** Returns 'add-slash' if the path has no route but is a prefix route without its trailing slash. */
  match(path: string): RouteMatch {
    const exact = this.#exact.get(path);
    if (exact !== undefined) return exact;
    if (this.#barePrefixes.has(path)) return 'add-slash';
    // No prefix is longer than #longestPrefix, so later slashes can be skipped.
    for (
      let slash = path.lastIndexOf('/', this.#longestPrefix - 1);
      slash >= 0;
      slash = slash === 0 ? -1 : path.lastIndexOf('/', slash - 1)
    ) {
      const found = this.#prefixes.get(path.slice(0, slash + 1));
      if (found !== undefined) return found;
    }
    return undefined;
  }
}
