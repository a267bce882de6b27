/**
 * Middleware that wraps a route when the app is built. Hono's own kind costs six promises per request even where it does
 * nothing, and Hono calls a request's only handler directly.
 */

import type { Context } from 'hono';

/** May throw as well as reject. */
export type Route = (c: Context) => Promise<Response>;

export type Wrapper = (next: Route) => Route;

/** @param wrappers outermost first */
export function inOrder(...wrappers: readonly Wrapper[]): Wrapper {
  return (route) => wrappers.reduceRight((next, wrapper) => wrapper(next), route);
}

/** Calls a route and turns a throw into a rejection, without the extra promise of an async function. */
export function callRoute(route: Route, c: Context): Promise<Response> {
  try {
    return route(c);
  } catch (error) {
    return Promise.reject(error);
  }
}
