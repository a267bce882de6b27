/** Request parsing shared by the routes: path parameters, JSON bodies and flags. */

import { isIP } from 'node:net';
import { unescape as unescapeQuery } from 'node:querystring';
import { invalidPort, isPortInRange } from '../../../shared/catalog/service-ports.ts';
import { badRequest, ConsulError, INDEX_IS_STALE, messageOf, refused } from '../../../shared/errors.ts';
import { plainAddress } from '../../../shared/formats/ip.ts';
import { parseBool } from '../../../shared/formats/parse-bool.ts';
import { forwardedAddress } from '../../../shared/http/forwarded-for.ts';
import { GATEWAY_HEADER, REQUEST_ID_HEADER } from '../../../shared/http/request-id.ts';
import { GENERATION_HEADER } from '../../../shared/http/virtual-agent.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import type { Schema, Uint64 } from '../../../shared/model/schema.ts';
import { NEEDS_ENABLE, parseMaintenanceMs, TEMPORARILY } from '../../../shared/model/timed-maintenance.ts';
import { asUint64, GoJsonError } from '../../lib/go-json.ts';
import type { CallOptions } from '../../rpc/backend.ts';
import type { WriteEndpoint } from '../../rpc/endpoint.ts';
import { catalogNodeServices } from '../../rpc/endpoints.ts';
import { type GatewayReport, MAX_GATEWAY_NAME_LENGTH } from '../../rpc/floating-messages.ts';
import type { AgentApi, HasHeaders } from '../agent-api.ts';
import { readJsonBody } from '../json-body.ts';
import { type ReadStyle, readOptions } from '../read-options.ts';
import { EMPTY_OK, type Reply } from '../reply.ts';
import { type HttpRequest, NO_NAMESPACES } from '../request.ts';
import type { Handler, Handlers } from '../router.ts';

/** Wraps handlers to reject requests that name a namespace. */
export function withoutNamespaces<Id extends string>(handlers: Handlers<Id>): Handlers<Id> {
  const refusing = new Map(
    Object.values<Handler>(handlers).map((handler): [Handler, Handler] => [
      handler,
      (request) => {
        request.refuseNamespace();
        return handler(request);
      },
    ]),
  );
  const changed = Object.entries<Handler>(handlers).map(([id, handler]) => [id, refusing.get(handler)]);
  return Object.fromEntries(changed) as Handlers<Id>;
}

/** Maps every operation to the same value, typically a handler. */
export function forAll<Id extends string, T = Handler>(
  operations: Readonly<Record<Id, unknown>>,
  same: T,
): Readonly<Record<Id, T>> {
  return Object.fromEntries(Object.keys(operations).map((id) => [id, same])) as Record<Id, T>;
}

/**
 * Returns the path parameter.
 * @throws ConsulError 400 `missing` if it is empty. As in Consul, malformed read parameters are reported
 * first.
 */
export function requiredPathParameter(request: HttpRequest, missing: string, style: ReadStyle = {}): string {
  if (request.rest !== '') return request.rest;
  readOptions(request, style);
  throw badRequest(missing);
}

/** Datacenter, token, caller and request ID of a write. */
export function callOptions(request: HttpRequest): CallOptions {
  const requestId = request.header(REQUEST_ID_HEADER);
  const datacenter = request.datacenter();
  const token = request.token();
  const { callerAddress } = request;
  return requestId === undefined
    ? { datacenter, token, callerAddress }
    : { datacenter, token, callerAddress, requestId };
}

/** @throws ConsulError 400 for a port that is out of range, unless the catalog's instance has it already */
export async function requireValidPort(
  request: HttpRequest,
  node: string,
  { ID, Port, Service }: { readonly ID: string; readonly Port?: number; readonly Service: string },
  { datacenter, token }: CallOptions,
): Promise<void> {
  if (isPortInRange(Port)) return;
  const { value } = await request.context.dependencies.backend.read(
    catalogNodeServices,
    { node, filter: '' },
    { datacenter, token, consistency: 'default' },
  );
  if (value?.Services[ID || Service]?.Port !== Port) throw invalidPort(Port);
}

export function agentOf(request: HttpRequest): AgentApi {
  return request.context.dependencies.agent;
}

export async function done(work: Promise<void>, warnings: readonly string[] = []): Promise<Reply> {
  await work;
  return emptyReply(warnings);
}

export function emptyReply(warnings: readonly string[]): Reply {
  return warnings.length === 0 ? EMPTY_OK : { ...EMPTY_OK, headers: warningHeaders(warnings) };
}

/**
 * Marks a service or session as owned by the cluster instead of the receiving agent. It
 * requires no additional permission.
 */
const FLOATING_HEADER = 'x-proconsul-floating';

export function isFloatingRequest(request: HttpRequest): boolean {
  return request.header(FLOATING_HEADER) === '1';
}

/** The leader may have named this agent for a placement that it has yet to learn of. */
export function awaitPlacement(request: HttpRequest, kind: ItemKind, id: string): Promise<void> | undefined {
  const generation = Number(request.header(GENERATION_HEADER));
  return generation > 0 ? agentOf(request).awaitPlacement(kind, id, generation) : undefined;
}

/** Set by a gateway that has the leader relay a heartbeat: the name of the agent that it cannot reach, or `-`. */
export function unreachableAgentOf(request: HasHeaders): string | undefined {
  const encoded = request.header('x-proconsul-relay');
  return encoded === undefined ? undefined : unescapeQuery(encoded);
}

/** The name of the gateway that forwarded a heartbeat or registration, or ''. */
export function gatewayOf(request: HasHeaders): string {
  return unescapeQuery(request.header(GATEWAY_HEADER)?.slice(0, MAX_GATEWAY_NAME_LENGTH) ?? '');
}

/** The report in a gateway's poll. Undefined for other callers. A third part is ignored. */
export function gatewayReportOf(request: HttpRequest): GatewayReport | undefined {
  const [, name, up] = /^(\S+) (\d{1,15})(?: \d{1,15})?$/.exec(request.header(GATEWAY_HEADER) ?? '') ?? [];
  if (name === undefined) return undefined;
  return {
    name: unescapeQuery(name.slice(0, MAX_GATEWAY_NAME_LENGTH)),
    upMs: Number(up),
  };
}

/** The client address: the first X-Forwarded-For entry, or else the peer. */
export function sourceAddress(request: HttpRequest): string {
  const chain = request.header('x-forwarded-for') ?? '';
  const forwarded = forwardedAddress(chain.includes(',') ? chain.slice(0, chain.indexOf(',')) : chain);
  return isIP(forwarded) === 0 ? request.remoteAddress : plainAddress(forwarded);
}

/** `?enable`, `?reason` and `?for`. @throws ConsulError 400 */
export function maintenanceRequest({ query }: HttpRequest): {
  readonly enable: boolean;
  readonly reason: string;
  readonly forMs: number | undefined;
} {
  const [text, duration] = [query.get('enable'), query.get('for')];
  if (text === undefined) throw badRequest('Missing value for enable');
  const enable = (text === TEMPORARILY && duration !== undefined) || parseBool(text);
  if (enable === undefined) throw badRequest(`Invalid value for enable: ${JSON.stringify(text)}`);
  if (!enable && duration !== undefined) throw badRequest(NEEDS_ENABLE);
  const forMs = duration === undefined ? undefined : parseMaintenanceMs(duration);
  return { enable, reason: query.text('reason'), forMs };
}

/** Sends a write to the servers with the request's datacenter, token and ID. */
export function write<Args, Result>(
  request: HttpRequest,
  endpoint: WriteEndpoint<Args, Result>,
  args: Args,
): Promise<Result> {
  return request.context.dependencies.backend.write(endpoint, args, callOptions(request));
}

/** Reads the JSON body. @throws ConsulError 400 `Request decode failed: …` */
export async function decodeBody<T>(request: HttpRequest, shape: Schema<T>): Promise<T> {
  return decodeBytes(await request.jsonBody(), shape);
}

/** @throws ConsulError 400 with `failure` followed by Go's error message */
export function decodeBytes<T>(body: Uint8Array, shape: Schema<T>, failure = 'Request decode failed: '): T {
  try {
    return readJsonBody(body, shape);
  } catch (error) {
    throw error instanceof GoJsonError ? badRequest(failure + error.message + fileNameHint(body)) : error;
  }
}

/** Follows Consul's text on a line of its own. */
function fileNameHint(body: Uint8Array): string {
  const isFileName = body.length < 256 && /^[^{["\n]+\.json$/i.test(Buffer.from(body).toString());
  return isFileName ? "\nThe body is a file's name. To send the file with curl, write --data @FILE." : '';
}

/** Like `decodeBody`, with Consul's hint for a `Namespace` field. */
export async function decodeCatalogBody<T>(request: HttpRequest, shape: Schema<T>): Promise<T> {
  try {
    return await decodeBody(request, shape);
  } catch (error) {
    const isNamespace = error instanceof ConsulError && error.message.endsWith('unknown field "Namespace"');
    throw isNamespace ? badRequest(`${error.message} - ${NO_NAMESPACES}`) : error;
  }
}

/** Like Go's `strconv.ParseUint`. @throws ConsulError 500 with Go's message */
export function parseGoUint(text: string): Uint64 {
  if (!/^\d+$/.test(text))
    throw refused(`strconv.ParseUint: parsing ${JSON.stringify(text)}: invalid syntax`);
  const value = BigInt(text);
  if (value >= 1n << 64n)
    throw refused(`strconv.ParseUint: parsing ${JSON.stringify(text)}: value out of range`);
  return asUint64(value);
}

/** @returns null if the parameter is absent @throws ConsulError 400 */
export function integerParameter({ query }: HttpRequest, name: string): number | null {
  const text = query.get(name);
  if (text === undefined) return null;
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(Number(text)))
    throw badRequest(`${name} must be a non-negative integer`);
  return Number(text);
}

/** Passes the request's `cas` parameter, if any, to an update. Rejects with ConsulError 409 if it is outdated. */
export async function conditionalUpdate<Result>(
  request: HttpRequest,
  update: (condition: { cas?: number }) => Promise<Result>,
): Promise<Result> {
  const cas = request.query.text('cas') === '' ? null : integerParameter(request, 'cas');
  try {
    return await update(cas === null ? {} : { cas });
  } catch (error) {
    throw messageOf(error).endsWith(INDEX_IS_STALE) ? new ConsulError('refused', 409, INDEX_IS_STALE) : error;
  }
}
