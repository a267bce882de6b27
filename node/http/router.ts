/** Routes a normalized path by exact match, then by longest prefix. */

import type { Operation } from '../../shared/model/api/operation.ts';
import type { RequiredPermission } from '../acl/caller.ts';
import type { Reply, StreamReply } from './reply.ts';
import type { HttpRequest } from './request.ts';
import { type RefusedParameter, refusedParameters } from './unsupported-parameters.ts';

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
  readonly refused: Map<string, readonly RefusedParameter[]>;
  /** Per method, the permissions checked before the handler runs. See `permissions.ts`. */
  readonly needs: Map<string, PermissionsForNode>;
  /** `OPTIONS,GET,PUT`, in the order of the operations. */
  allow: string;
  /** See `Operation.isNested`. */
  readonly isNested: boolean;
  /** See `Operation.isEndless`. */
  isEndless: boolean;
  /** The operation among the route's GET requests that is a lookup. */
  lookup: Pick<Operation, 'route' | 'looksUp'> | undefined;
  /** Fallback handler for all other methods. */
  anyMethod?: Handler;
}

type RoutedOperation = Pick<Operation, 'method' | 'path'> &
  Partial<Pick<Operation, 'query' | 'response' | 'isEndless' | 'isNested' | 'route' | 'looksUp'>>;

export type RouteMatch = Route | 'add-slash' | undefined;

/** A node of the routing tree, whose edges are path segments. */
interface Segment {
  readonly name: string;
  readonly children: Segment[];
  exact: Route | undefined;
  /** The route of everything below this segment. */
  prefix: Route | undefined;
}

export class Router {
  readonly #root = newSegment('');
  readonly #routes = new Set<Route>();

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
      if (operation.looksUp !== undefined) route.lookup = { route: '', ...operation };
      route.isEndless ||= operation.isEndless === true;
      const needs = needsOf(id);
      if (needs !== undefined) route.needs.set(operation.method, needs);
    }
  }

  get routes(): ReadonlySet<Route> {
    return this.#routes;
  }

  #add(path: string, operation: RoutedOperation, handler: Handler): Route {
    const { method, isNested } = operation;
    const kind = path.endsWith('/') ? 'prefix' : 'exact';
    const segment = (kind === 'prefix' ? path.slice(0, -1) : path).split('/').reduce(childOrNew, this.#root);
    const route: Route = segment[kind] ?? {
      path,
      handlers: new Map(),
      refused: new Map(),
      needs: new Map(),
      allow: 'OPTIONS',
      isNested: isNested === true,
      isEndless: false,
      lookup: undefined,
    };
    segment[kind] = route;
    this.#routes.add(route);
    route.refused.set(method, refusedParameters(operation, route.refused.get(method)));
    const existing = route.handlers.get(method);
    if (existing === handler) return route;
    if (existing !== undefined) throw new Error(`${method} ${path} has two handlers`);
    route.handlers.set(method, handler);
    if (handler.answersMethods === true) route.anyMethod = handler;
    route.allow += `,${method}`;
    return route;
  }

  /** Returns 'add-slash' if the path has no route but is a prefix route without its trailing slash. */
  match(path: string, method = 'GET'): RouteMatch {
    let longest: Route | undefined;
    for (let parent = this.#root, start = 0; ;) {
      const slash = path.indexOf('/', start);
      const segment = childAt(parent, path, start, slash === -1 ? path.length : slash);
      if (segment === undefined) return longest;
      const { exact, prefix } = segment;
      if (slash === -1) return exact ?? (prefix === undefined || prefix.isNested ? longest : 'add-slash');
      if (prefix !== undefined && (!prefix.isNested || prefix.handlers.has(method))) longest = prefix;
      parent = segment;
      start = slash + 1;
    }
  }
}

function newSegment(name: string): Segment {
  return { name, children: [], exact: undefined, prefix: undefined };
}

function childOrNew(parent: Segment, name: string): Segment {
  const existing = childAt(parent, name, 0, name.length);
  if (existing !== undefined) return existing;
  const child = newSegment(name);
  parent.children.push(child);
  return child;
}

/** Compares in place. A `Map` would need a substring and its hash for each segment. */
function childAt({ children }: Segment, path: string, start: number, end: number): Segment | undefined {
  return children.find(({ name }) => name.length === end - start && path.startsWith(name, start));
}
