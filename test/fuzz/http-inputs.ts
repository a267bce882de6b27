/** Generates valid and almost valid requests for every operation in the HTTP API table. */

import { Agent, request } from 'node:http';
import { Socket } from 'node:net';
import type { Content, Operation } from '../../shared/model/api/operation.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { QUERY_PARAMETERS, type QueryParameter } from '../../shared/model/api/parameters.ts';
import { ConfigEntryDefinition } from '../../shared/model/config-entry.ts';
import type { Schema } from '../../shared/model/schema.ts';
import { destroyAtDeadline } from '../timing.ts';
import type { Dice } from './dice.ts';
import type { Input } from './input.ts';
import { IDS, largeValue, randomFilter, randomText, randomValue } from './values.ts';

/** Excluded operations that by design stop, isolate or slow down an agent. */
const DISRUPTIVE = /^(?:agentLeave|agentToken|operatorKeyring|debug\w+Profile)/;
export const DESCRIBED: Readonly<Record<string, Operation>> = {
  ...OPERATIONS,
  // The API table describes this body as any object, because the full schema is too large for OpenAPI.
  configPut: { ...OPERATIONS.configPut, body: ConfigEntryDefinition },
};
const FUZZED_OPERATIONS = Object.entries(DESCRIBED).filter(([name]) => !DISRUPTIVE.test(name));
const QUERY_NAMES = Object.keys(QUERY_PARAMETERS) as QueryParameter[];

/** Valid values for parameters that random strings would rarely satisfy. */
const VALID_VALUES: Readonly<Record<string, readonly string[]>> = {
  ...Object.fromEntries(['dc', 'datacenter', 'peer', 'segment'].map((name) => [name, ['']])),
  ...Object.fromEntries(['id', 'accessor', 'session', 'acquire', 'release'].map((name) => [name, IDS])),
  ...Object.fromEntries(
    ['index', 'cas', 'flags', 'limit', 'relay-factor', 'seconds'].map((name) => [name, ['0', '1']]),
  ),
  kind: ['service-defaults', 'proxy-defaults', 'service-resolver', 'service-intentions'],
  state: ['any', 'passing', 'critical'],
  enable: ['true', 'false'],
  max_stale: ['1s'],
  wait: ['1ms', '10ms'],
};

const EMPTY_SETTINGS = Buffer.of(0, 0, 0, 4, 0, 0, 0, 0, 0);

/** Blocking queries and streams are abandoned after this time, which is not a failure. */
const TIMEOUT_MS = 300;
const connections = new Agent({ keepAlive: true, maxSockets: 64 });

export interface Request {
  readonly method: string;
  /** Path and query. */
  readonly target: string;
  readonly body: Buffer | undefined;
}

/** Builds a request for the next operation, with a management token or anonymously. */
export function httpInput(dice: Dice, turn: number, port: number, token: string): Input {
  const [name, operation] = FUZZED_OPERATIONS[
    turn % FUZZED_OPERATIONS.length
  ] as (typeof FUZZED_OPERATIONS)[number];
  const { body, method, target } = randomRequest(dice, operation);
  const headers: Record<string, string> = dice.chance(0.85) ? { 'X-Consul-Token': token } : {};
  if (dice.chance(0.05)) headers['Accept-Encoding'] = 'gzip';
  if (dice.chance(0.05))
    headers['Cache-Control'] = dice.one(['max-age=1', 'max-age=99999999999', 'x=', 'no-cache']);
  return {
    what: `${name}: ${method} :${port}${target} ${body?.subarray(0, 1000).toString('latin1') ?? ''}`,
    send: async () => {
      const response = await sendRequest(port, { body, method, target }, headers);
      return response.status === 500 ? response.text : '';
    },
  };
}

/** @returns the response received before the timeout; the status is 0 if there was none */
export function sendRequest(
  port: number,
  { body, method, target: path }: Request,
  headers: Readonly<Record<string, string>> = {},
  timeoutMs = TIMEOUT_MS,
): Promise<{ readonly status: number; readonly text: string }> {
  return new Promise((resolve) => {
    const outgoing = request(
      { port, host: '127.0.0.1', method, path, headers, agent: connections },
      (response) => {
        const chunks: Buffer[] = [];
        response.on('data', (chunk: Buffer) => chunks.push(chunk));
        response.on('close', () =>
          resolve({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() }),
        );
      },
    );
    outgoing.on('error', () => resolve({ status: 0, text: '' }));
    outgoing.setTimeout(timeoutMs, () => outgoing.destroy());
    destroyAtDeadline(outgoing, 3 * timeoutMs);
    outgoing.end(body);
  });
}

export function randomRequest(dice: Dice, operation: Operation): Request {
  const path = operation.path.replaceAll(/\{(\w+)\}/g, (_, name: string) =>
    escaped(randomParameter(dice, name)),
  );
  const query = randomQuery(dice, operation);
  return {
    method: dice.chance(0.03)
      ? dice.one(['GET', 'PUT', 'DELETE', 'POST', 'OPTIONS', 'HEAD'])
      : operation.method,
    target: `${path}${query === '' ? '' : `?${query}`}`.slice(0, 60_000),
    body: operation.body === undefined || dice.chance(0.02) ? undefined : randomBody(dice, operation.body),
  };
}

/** Builds a corrupted HTTP/1.1 request or random HTTP/2 frames. */
export function rawHttpInput(dice: Dice, port: number, token: string): Input {
  if (dice.chance(0.2)) {
    const frames = Array.from({ length: dice.count() + 1 }, () => {
      const payload = dice.bytes(dice.one([0, 4, 5, 6, 8, dice.below(100)]));
      const [type, flags, stream] = [dice.below(11), dice.below(64), dice.below(4)];
      return Buffer.concat([Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, stream), payload]);
    });
    const bytes = Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), EMPTY_SETTINGS, ...frames]);
    return { what: `HTTP/2 :${port} ${bytes.toString('hex')}`, send: () => sendTcp(port, bytes) };
  }
  const [, { method, path }] = dice.one(FUZZED_OPERATIONS);
  const fields = Array.from(
    { length: dice.count(5000) },
    () =>
      `${dice.one(['Connection', 'Expect', 'Upgrade', 'Transfer-Encoding', 'Content-Length', 'Range', 'X-A'])}: ${dice.one(['close', '100-continue', 'proconsul/1', 'chunked', '3', '-1', 'gzip', randomText(dice).slice(0, 100)])}\r\n`,
  );
  const text = `${method} ${path} HTTP/1.1\r\nHost: a\r\nX-Consul-Token: ${token}\r\n${fields.join('')}\r\n`;
  const bytes = dice.damaged(Buffer.from(text, 'latin1'));
  return { what: `HTTP :${port} ${bytes.toString('latin1')}`, send: () => sendTcp(port, bytes) };
}

/** Sends the bytes and resolves when the peer closes or the connection is idle. */
export function sendTcp(port: number, bytes: Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    const socket = new Socket();
    socket.on('error', () => undefined).on('close', () => resolve(''));
    socket.setTimeout(TIMEOUT_MS / 10, () => socket.destroy());
    socket.connect(port, '127.0.0.1', () => socket.write(bytes)).resume();
  });
}

function randomQuery(dice: Dice, operation: Operation): string {
  const names: readonly QueryParameter[] = operation.query.length > 0 ? operation.query : QUERY_NAMES;
  const pairs = Array.from({ length: dice.count(2000) }, () => {
    const name = dice.chance(0.95) ? dice.one(names) : dice.one(QUERY_NAMES);
    const schema: Schema = QUERY_PARAMETERS[name];
    return `${schema.notes.json ?? name}=${escaped(randomParameter(dice, name))}`;
  });
  return pairs.join('&');
}

/** @param name the name of a query or path parameter */
function randomParameter(dice: Dice, name: string): string {
  const isWellTyped = dice.chance(0.9);
  if (isWellTyped && name === 'filter') return randomFilter(dice);
  return isWellTyped && Object.hasOwn(VALID_VALUES, name)
    ? dice.one(VALID_VALUES[name] ?? [])
    : randomText(dice);
}

function randomBody(dice: Dice, content: Content): Buffer {
  if ('bytes' in content) return dice.bytes(dice.count(4000) * 4);
  const valueOptions = { isJson: true, mutationRate: dice.one([0, 0, 0.05]) };
  const value = (dice.chance(0.05) ? largeValue : randomValue)(dice, content, valueOptions);
  const text = Buffer.from(JSON.stringify(value) ?? '');
  if (dice.chance(0.01)) return Buffer.from(dice.one(['[', '{"a":']).repeat(100_000));
  return dice.chance(0.1) ? dice.damaged(text) : text;
}

/** Lone surrogates cannot be percent-encoded. */
const escaped = (text: string) => encodeURIComponent(text.toWellFormed());
