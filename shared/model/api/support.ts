/**
 * Decides what a cluster supports, for the gateway, the CLI and the web UI.
 *
 * The evidence is the pool listing, which needs neither a leader nor a permission. A 403, a timeout or the 404 of a
 * proxy decides nothing, and leaves the last decision in place. While nothing is known, every request is tried.
 *
 * The CLI and the UI take a cluster for Consul only if the history is missing too, because a proxy may hide only internal
 * paths.
 */

import { messageOf } from '../../errors.ts';
import {
  FIRST_RELEASE,
  levelOfRelease,
  MIN_PEER_LEVEL,
  UPGRADE_REQUIRED,
} from '../../wire/protocol-level.ts';
import type { Origin } from './operation.ts';

export const POOL_PATH = '/v1/internal/proconsul/pool';

/** The product and protocol level of a cluster. */
export interface Backend {
  readonly product: 'consul' | 'proconsul' | 'unknown';
  /**
   * The highest level among the live agents, so that nothing is withheld during an upgrade. Undefined unless all
   * agents are visible.
   */
  readonly level?: number;
}

export const UNKNOWN_BACKEND: Backend = { product: 'unknown' };
const CONSUL: Backend = { product: 'consul' };

/** The product and protocol level that an operation requires. */
export interface Requirement extends Origin {
  readonly method: string;
  readonly route: string;
  /** A cluster that has the operation also responds with 404, for a missing object. */
  readonly reportsMissingObjects?: true;
}

export interface ProbeResponse {
  readonly status: number;
  readonly text: string;
  /** ACLs may have hidden a part of the result. */
  readonly isPartial: boolean;
}

/** @returns undefined if the responses decide nothing @throws whatever `get` throws */
export async function probeBackend(
  get: (path: string, query?: { limit: number }) => Promise<ProbeResponse>,
): Promise<Backend | undefined> {
  const pool = await get(POOL_PATH);
  if (pool.status !== 404)
    return pool.status === 200 ? backendOfPool(parsed(pool), pool.isPartial) : undefined;
  // A proxy may hide the internal paths of a Proconsul cluster.
  const history = await get('/v1/history', { limit: 1 });
  if (history.status !== 404) return backendOfPool(parsed(history), true);
  return backendWithoutPool(parsed(await get('/v1/status/leader')));
}

/** @param listing the body of a 200 from `POOL_PATH` @returns undefined if it is no listing */
export function backendOfPool(listing: unknown, isPartial: boolean): Backend | undefined {
  if (!Array.isArray(listing)) return undefined;
  const versions = listing
    .map(Object)
    .flatMap(({ status, version }) => (status === 'alive' && version) || []);
  const levels = isPartial ? [] : [...new Set(versions)].map((version) => levelOfRelease(String(version)));
  return { product: 'proconsul', ...(levels.length > 0 && { level: Math.max(...levels) }) };
}

/** @param leader the body of `/v1/status/leader` from an address that has no `POOL_PATH`. It shows that an agent responds. */
export function backendWithoutPool(leader: unknown): Backend | undefined {
  return typeof leader === 'string' ? CONSUL : undefined;
}

/** Whether the cluster certainly lacks an operation. If not, a request may still find that one agent does. */
export function lacks({ product, level }: Backend, needed: Origin | undefined): boolean {
  if (needed === undefined) return false;
  return product === 'consul' ? needed.isExtension : level !== undefined && level < needed.level;
}

export interface Call {
  readonly method?: string | undefined;
  readonly path: string;
}

/** @returns what a request needs, or undefined if every cluster serves it */
export function requirementOf(
  requirements: Readonly<Record<string, Requirement | undefined>>,
  { method = 'GET', path }: Call,
): Requirement | undefined {
  return Object.values(requirements).find(
    (each) =>
      each?.method === method &&
      (each.route.endsWith('*') ? path.startsWith(each.route.slice(0, -1)) : path === each.route),
  );
}

/** Whether an error response may mean that the operation does not exist. */
export function suggestsAbsence(status: number, text: string): boolean {
  return status === 404 || status === 405 || (status >= 400 && isUnknownRpc(text));
}

/** @returns `absenceText` if the error response means that the operation does not exist */
export function absenceIn(
  backend: Backend,
  needed: Requirement,
  status: number,
  text: string,
): string | undefined {
  if (!suggestsAbsence(status, text)) return undefined;
  // A missing object, or a proxy: it sent a page, or hides an operation that every supported release has.
  const isUniversal = needed.level === MIN_PEER_LEVEL && backend.product !== 'consul';
  const hasOtherReading =
    status === 404 && (needed.reportsMissingObjects || text.startsWith('<') || isUniversal);
  return hasOtherReading && !lacks(backend, needed) ? undefined : absenceText(backend, needed);
}

/** Consul or an older agent lacks the route, or an older server the RPC. */
export function isEndpointUnsupported(error: unknown): boolean {
  return Object(error).status === 404 || isUnknownRpc(messageOf(error));
}

export function isUnknownRpc(text: string): boolean {
  return text.includes("can't find method") || text.includes(UPGRADE_REQUIRED);
}

export const NOT_IN_CONSUL = 'not available with Consul';

/** Why a cluster lacks an operation, as a clause. */
export function absenceText({ product }: Backend, { isExtension, level }: Origin): string {
  if (product !== 'consul')
    return `this needs Proconsul ${FIRST_RELEASE[level]} or later on the agent and on every server`;
  return isExtension ? NOT_IN_CONSUL : 'not available with this version or edition of Consul';
}

/** The clients of the CLI and the UI put `absenceText` on the error of a request whose operation does not exist. */
export function absenceOf(error: unknown): string | undefined {
  const { absence } = Object(error);
  return typeof absence === 'string' ? absence : undefined;
}

/** Explains a failure with `absenceText` where that applies. */
export function reasonOf(error: unknown): string {
  return absenceOf(error) ?? messageOf(error);
}

/** @param subject such as `Undo` @returns an error that names it if the cluster lacks it, otherwise the given one */
export function namingAbsence(subject: string, error: unknown): unknown {
  const absence = absenceOf(error);
  if (absence === undefined) return error;
  const predicate = absence.startsWith('this ') ? absence.slice(5) : `is ${absence}`;
  return Object.assign(new Error(`${subject} ${predicate}.`), { absence });
}

function parsed({ status, text }: ProbeResponse): unknown {
  try {
    return status === 200 ? JSON.parse(text) : undefined;
  } catch {
    // A proxy's page is no evidence.
    return undefined;
  }
}
