/** Every HTTP operation and RPC endpoint, as an input schema with a valid value and a way to send it. */

import { GATEWAY_OPERATIONS } from '../../../gateway/http/operations.ts';
import type { Member } from '../../../launch/member.ts';
import { MAX_JSON_BODY_BYTES } from '../../../node/http/request.ts';
import { ConnectionPool } from '../../../node/rpc/connection-pool.ts';
import { MAX_REQUEST_BYTES, requestOf } from '../../../node/rpc/messages.ts';
import { realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Operation } from '../../../shared/model/api/operation.ts';
import { QUERY_PARAMETERS } from '../../../shared/model/api/parameters.ts';
import { optional, required, type Schema, struct, text } from '../../../shared/model/schema.ts';
import { EXAMPLES } from '../../sim/outcomes/examples.ts';
import { deadline } from '../../timing.ts';
import { DESCRIBED } from '../http-inputs.ts';
import { ENDPOINTS, networkOf } from '../rpc-inputs.ts';
import { GOSSIP_KEY } from '../target.ts';
import { BY_ID, HTTP_EXAMPLES, READ_PATHS, RPC_EXAMPLES } from './examples.ts';
import { type Dimension, dimensionsOf } from './growth.ts';
import { type Reply, type Request, type Target, TOKENS } from './target.ts';

export interface Subject {
  readonly name: string;
  readonly input: Schema;
  readonly isJson: boolean;
  readonly isWrite: boolean;
  readonly selector: string;
  readonly entrances: readonly Member[];
  /** The size that the transport allows. */
  limitBytes(dimension: Dimension): number;
  /** Creates the objects that the request needs. @returns a valid input, or undefined for one from the samples */
  prepare(via: Member, name: string): Promise<unknown>;
  send(via: Member, token: string, input: unknown): Promise<Reply>;
}

/** These stop or isolate an agent, dial the address that they are given, or run for as long as the caller asks. */
const DISRUPTIVE =
  /^(?:agent(?:Leave|ForceLeave|Join|Token)$|operator(?:Keyring|RaftRemove|TransferLeader)|debug\w+(?:Profile|Trace)|Internal\.Keyring|Operator\.(?:RaftRemovePeer|TransferLeader)|Floating\.(?:Drain|HandOver))/;
/** The default of `max_header_bytes`, less the headers. */
const MAX_TARGET_BYTES = 64_000;
/** These would wait for a change, or ask another datacenter. */
const UNUSED_PARAMETERS = ['index', 'batch-index', 'watch-index', 'hash', 'wait'];

const HTTP: Readonly<Record<string, Operation>> = { ...DESCRIBED, ...GATEWAY_OPERATIONS };

export function subjectsOf(target: Target): Subject[] {
  const pool = new ConnectionPool(realEnv, networkOf(GOSSIP_KEY));
  return [
    ...Object.entries(HTTP).map(([name, operation]) => httpSubject(target, name, operation)),
    ...ENDPOINTS.map(({ args, kind, name, result }): Subject => {
      const send = async (_: Member, token: string, input: unknown) => {
        const request = requestOf(kind, name, input, { datacenter: '', token });
        return pool.call(target.server.rpcAddress, request, deadline(240_000)).then(
          (reply) => ({ status: 200, text: reply.kind === 'write' ? idsOf(reply.result) : '' }),
          (error) => ({ status: Number(error.status ?? 0), text: messageOf(error).slice(0, 2000) }),
        );
      };
      return {
        name,
        input: args,
        isJson: false,
        isWrite: kind === 'write',
        selector: selectorOf(result),
        entrances: [target.server],
        limitBytes: () => MAX_REQUEST_BYTES - 4096,
        prepare: async () =>
          RPC_EXAMPLES[name] ?? (/^(?:ACL|Session|PreparedQuery)\./.test(name) ? BY_ID : undefined),
        send,
      };
    }),
  ].filter(({ name }) => !DISRUPTIVE.test(name));
}

function selectorOf(result: Schema): string {
  const path = dimensionsOf(result).find(({ isCollection }) => !isCollection)?.path ?? [];
  return path.join('.') || 'Node';
}

function idsOf(result: unknown): string {
  const { AccessorID, ID = result } = Object(result);
  return typeof ID === 'string' || AccessorID ? JSON.stringify({ ID: AccessorID ?? ID }) : '';
}

interface HttpInput {
  readonly path?: Readonly<Record<string, string>>;
  readonly query?: Readonly<Record<string, unknown>>;
  readonly body?: unknown;
}

function httpSubject(target: Target, name: string, operation: Operation): Subject {
  const { body, method, response } = operation;
  const parameters = [...operation.path.matchAll(/\{(\w+)\}/g)].map(([, parameter = '']) => parameter);
  const query = operation.query.filter((parameter) => !UNUSED_PARAMETERS.includes(parameter));
  return {
    name,
    input: struct('', {
      path: struct('', Object.fromEntries(parameters.map((parameter) => [parameter, text()]))),
      query: struct(
        '',
        Object.fromEntries(query.map((each) => [each, optional(QUERY_PARAMETERS[each] as Schema)])),
      ),
      ...(body && { body: required('bytes' in body ? text() : body) }),
    }),
    // Agents pass these bodies on as RPC arguments.
    isJson: body === undefined || !operation.path.startsWith('/v1/internal/proconsul/'),
    selector: response && !('bytes' in response) ? selectorOf(response) : '',
    isWrite: operation.idempotency !== 'read-only',
    entrances: name in GATEWAY_OPERATIONS ? [target.cluster.firstGateway] : target.entrances,
    limitBytes: ({ path }) => (path[0] === 'body' ? MAX_JSON_BODY_BYTES - 1024 : MAX_TARGET_BYTES),
    async prepare(via, object): Promise<HttpInput> {
      const ok = async (method: string, path: string, call?: { body?: unknown }) => {
        const request = { method, target: `/v1/${path}`, body: JSON.stringify(call?.body) };
        const { text } = await target.send(via, TOKENS.management, request);
        return /^[{[]/.test(text) && text.length < 2000 ? JSON.parse(text) : {};
      };
      const example = HTTP_EXAMPLES[name] ?? (await EXAMPLES[name]?.({ ok } as never, object)) ?? {};
      const pathOf = (parameter: string, i: number) =>
        example.path?.[i] ?? (method === 'GET' ? READ_PATHS[parameter] : undefined) ?? object;
      return {
        path: Object.fromEntries(parameters.map((parameter, i) => [parameter, pathOf(parameter, i)])),
        query: Object.fromEntries(new URLSearchParams(example.query)),
        body: example.body ?? (body && !('bytes' in body) ? {} : undefined),
      };
    },
    send: (via, token, input) => target.send(via, token, requestFor(operation, input as HttpInput)),
  };
}

function requestFor({ method, path, isEndless }: Operation, input: HttpInput): Request {
  const pairs = Object.entries(input.query ?? {}).flatMap(([name, value]) =>
    [value].flat().map((each) => [name, String(each)] as [string, string]),
  );
  const filled = path.replaceAll(/\{(\w+)\}/g, (_, name: string) => encodeURI(input.path?.[name] ?? ''));
  const body = typeof input.body === 'string' ? input.body : JSON.stringify(input.body);
  return { method, target: `${filled}?${new URLSearchParams(pairs)}`, body, isEndless };
}

/** The reads that name an object, and the requests that remove one. @param id the object's generated ID, or its name */
export function requestsAbout(name: string, id: string): { reads: Request[]; removals: Request[] } {
  const values: Readonly<Record<string, string>> = {
    accessor: id,
    id,
    session: id,
    check: `service:${name}`,
  };
  const requestsOf = (operations: readonly Operation[]) =>
    operations.map(({ method, path }) => ({
      method,
      target: path.replaceAll(/\{(\w+)\}/g, (_, parameter: string) =>
        parameter === 'kind' ? 'service-defaults' : (values[parameter] ?? name),
      ),
    }));
  // A discovery chain is always refused.
  const named = Object.values(DESCRIBED).filter(
    ({ path }) => /\{(?!state|kind\}$|address)/.test(path) && !path.includes('discovery-chain'),
  );
  const isRemoval = ({ method, path }: Operation) => method === 'DELETE' || /deregister|destroy/.test(path);
  return {
    reads: [
      ...requestsOf(named.filter(({ method, isEndless }) => method === 'GET' && !isEndless)),
      { method: 'GET', target: `/v1/query/${name}${'a'.repeat(MAX_TARGET_BYTES)}/execute` },
      { method: 'GET', target: '/v1/history' },
    ],
    removals: [
      ...requestsOf(named.filter(isRemoval)),
      { method: 'PUT', target: `/v1/agent/check/deregister/${name}` },
      { method: 'DELETE', target: `/v1/kv/${name}?recurse` },
      { method: 'PUT', target: '/v1/catalog/deregister', body: JSON.stringify({ Node: name }) },
    ],
  };
}
