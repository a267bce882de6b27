/**
 * The CLI's HTTP client. It is configured by flags and `CONSUL_*` variables and uses Consul's error messages.
 */

import { readdirSync } from 'node:fs';
import type http from 'node:http';
import type https from 'node:https';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { type Calls, createCalls } from '../../shared/client/calls.ts';
import { createKvClient, type KvClient } from '../../shared/client/kv.ts';
import { createSessionClient, type SessionClient } from '../../shared/client/session.ts';
import {
  parametersOf,
  type Query,
  RequestError,
  type RequestInput,
  type Transport,
} from '../../shared/client/transport.ts';
import { ConnectionError } from '../../shared/client/watch.ts';
import { realEnv } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import {
  dialError,
  dialTimeout,
  isDialError,
  systemText,
  transportError,
} from '../../shared/formats/go-errors.ts';
import { parseBool } from '../../shared/formats/parse-bool.ts';
import { REQUIREMENTS } from '../../shared/model/api/requirements.ts';
import {
  absenceIn,
  type ProbeResponse,
  probeBackend,
  requirementOf,
  suggestsAbsence,
  UNKNOWN_BACKEND,
} from '../../shared/model/api/support.ts';
import { readNamedFile, readPemFile } from '../../shared/node/text-file.ts';
import type { FlagValue } from '../config/flags.ts';
import type { CliIo } from './io.ts';
import { stderrLog } from './stderr-log.ts';

/** How many requests a command sends at once. */
export const PARALLEL_REQUESTS = 16;
const PROBE_TIMEOUT_MS = 5000;
const CONNECT_TIMEOUT_MS = 30_000;

/**
 * Failures are `RequestError`s: `Unexpected response code: 500 (text)`, or a `ConnectionError` with
 * status 0.
 */
export interface ApiClient extends Calls {
  readonly kv: KvClient;
  readonly session: SessionClient;
  /** Reads a value and discards its index. */
  get<T>(path: string, query?: Query): Promise<T>;
  /**
   * Resolves once the headers of a 200 response arrive. The caller must consume the body. A `Readable`
   * request body is streamed.
   */
  open(input: OpenInput): Promise<http.IncomingMessage>;
  /** The agent's URL without a path. Undefined for a Unix socket. */
  readonly origin: string | undefined;
  /** A client whose flags are replaced by these. */
  with(flags: Readonly<Record<string, string>>): Promise<ApiClient>;
}

type OpenInput = Omit<RequestInput, 'body' | 'method'> & {
  readonly method: RequestInput['method'] | 'PATCH';
  readonly body?: RequestInput['body'] | Readable;
  readonly headers?: http.OutgoingHttpHeaders;
};

/**
 * @param flags values of `CLIENT_FLAGS` and `SERVER_FLAGS`; others are ignored
 * @throws Error for an invalid flag or environment variable
 */
export async function createApiClient(flags: ReadonlyMap<string, FlagValue>, io: CliIo): Promise<ApiClient> {
  const setting = settingsOf(flags, io);
  const target = resolveTarget(setting, io);
  const token = tokenOf(setting);
  if (target.isTls && target.options.ca === undefined)
    (await import('../../shared/node/system-trust.ts')).trustSystem();
  // An ESM import would load all of undici for the names that node:http re-exports, at ten times the cost.
  const { request } = process.getBuiltinModule(target.isTls ? 'node:https' : 'node:http');

  function exchange(input: OpenInput): Promise<http.IncomingMessage> {
    const { body, method, options } = input;
    // Node omits Content-Length from a DELETE unless it is set explicitly.
    const length = body === undefined || body instanceof Readable ? undefined : Buffer.byteLength(body);
    const parameters = parametersOf(setting('datacenter', '') || undefined, input);
    const query = encodeQuery({
      ns: setting('namespace', 'CONSUL_NAMESPACE') || undefined,
      partition: setting('partition', 'CONSUL_PARTITION') || undefined,
      ...parameters,
      stale: parameters.stale || flags.get('stale') === true,
    });
    const path = `${target.prefix}${encodePath(decodeURIComponent(input.path))}${query}`;
    const { promise, resolve, reject } = Promise.withResolvers<http.IncomingMessage>();
    const sent: http.ClientRequest = request({
      ...target.options,
      method,
      path,
      headers: {
        ...target.headers,
        ...input.headers,
        ...(token === '' ? {} : { 'X-Consul-Token': token }),
        ...(length === undefined ? {} : { 'Content-Length': length }),
      },
      ...(options?.signal === undefined ? {} : { signal: options.signal }),
    });
    limitConnecting(sent, target);
    sent.on('response', resolve);
    sent.on('error', (error) => reject(requestError(0, failureText(target, method, path, error))));
    if (body instanceof Readable) body.on('error', (error) => sent.destroy(error)).pipe(sent);
    else sent.end(body);
    return promise;
  }

  async function open(input: OpenInput): Promise<http.IncomingMessage> {
    const response = await exchange(input);
    const status = response.statusCode ?? 0;
    if (status === 200 || input.accept?.includes(status)) return response;
    throw await explained(input, responseError(status, await readBody(response)));
  }

  /** Says so if the request failed because the cluster lacks its operation. The class, status and reason stay. */
  async function explained(input: OpenInput, error: RequestError): Promise<RequestError> {
    const { reason, status } = error;
    if (!suggestsAbsence(status, reason)) return error;
    const needed = requirementOf(REQUIREMENTS, input);
    if (needed === undefined) return error;
    // Without a response, the error is explained as that of an older release.
    const backend = await probeBackend(probe).catch(() => undefined);
    const absence = absenceIn(backend ?? UNKNOWN_BACKEND, needed, status, reason);
    if (absence === undefined) return error;
    // Proconsul's other responses name what is missing, and on which agent.
    const isVague = status === 404 || (backend?.product === 'consul' && !reason.includes(absence));
    const message = isVague ? `Unexpected response code: ${status} (${absence})` : error.message;
    return Object.assign(error, { absence, message });
  }

  async function probe(path: string, query: Query = {}): Promise<ProbeResponse> {
    const options = { signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
    const response = await exchange({ method: 'GET', path, query, options });
    const isPartial = response.headers['x-consul-results-filtered-by-acls'] === 'true';
    return { status: response.statusCode ?? 0, text: (await readBody(response)).toString(), isPartial };
  }

  const transport: Transport = {
    async send(input) {
      const response = await open(input);
      const get = (name: string) => response.headers[name]?.toString() ?? null;
      return { status: response.statusCode ?? 0, headers: { get }, bytes: await readBody(response) };
    },
    stream: async (input) =>
      Readable.toWeb(await open({ method: 'GET', ...input })) as ReadableStream<Uint8Array>,
  };
  return {
    ...methodsOver(transport, io),
    open,
    origin: target.options.socketPath
      ? undefined
      : `${target.isTls ? 'https' : 'http'}://${target.authority}`,
    with: (others) => createApiClient(new Map([...flags, ...Object.entries(others)]), io),
  };
}

/** The methods of a client that send their requests through `transport`. */
export function methodsOver(transport: Transport, io: CliIo): Omit<ApiClient, 'open' | 'origin' | 'with'> {
  const calls = createCalls(transport, { clock: io.clock, random: realEnv.random });
  return {
    ...calls,
    kv: createKvClient(calls),
    session: createSessionClient(calls),
    get: async <T>(path: string, query?: Query) => (await calls.read<T>(path, query)).value,
  };
}

export function responseError(status: number, body: Uint8Array): RequestError {
  const reason = Buffer.from(body).toString().trimEnd();
  return requestError(status, `Unexpected response code: ${status} (${reason})`, reason);
}

export function requestError(status: number, message: string, reason = message): RequestError {
  const error = new (status === 0 ? ConnectionError : RequestError)('', status, reason);
  return Object.assign(error, { message });
}

async function readBody(response: http.IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  await readChunks(response, (chunk) => chunks.push(chunk));
  return Buffer.concat(chunks);
}

/** @throws ConnectionError if the body is incomplete */
export async function readChunks(
  response: http.IncomingMessage,
  take: (chunk: Buffer) => unknown,
): Promise<void> {
  try {
    for await (const chunk of response) take(chunk as Buffer);
  } catch (error) {
    throw Object.assign(requestError(0, 'unexpected EOF'), { cause: error });
  }
}

interface Target {
  readonly isTls: boolean;
  /** `host:port` as given, or the path of a socket, for messages. */
  readonly authority: string;
  /** Path prefix for an agent behind a reverse proxy. */
  readonly prefix: string;
  readonly headers: http.OutgoingHttpHeaders;
  readonly options: http.RequestOptions & https.RequestOptions;
}

/** Bounds the name lookup, the TCP connection and the TLS handshake together, but never the response. */
function limitConnecting(sent: http.ClientRequest, { isTls, options }: Target): void {
  if (options.socketPath !== undefined) return;
  sent.once('socket', (socket) => {
    if (!socket.connecting) return;
    const timer = realEnv.clock.setTimer(CONNECT_TIMEOUT_MS, () => {
      const reason = socket.connecting
        ? dialTimeout('tcp', String(options.host), Number(options.port))
        : 'net/http: TLS handshake timeout';
      sent.destroy(new Error(reason));
    });
    const cancel = (): void => timer.cancel();
    socket.once(isTls ? 'secureConnect' : 'connect', cancel).once('close', cancel);
  });
}

/**
 * Formats an error like Go's HTTP client: `Get "http://h:p/path": dial tcp h:p: connect: connection refused`.
 */
function failureText(
  { authority, isTls, options }: Target,
  method: string,
  path: string,
  error: Error,
): string {
  const url = `${isTls ? 'https' : 'http'}://${authority}${path}`;
  const { host, port, socketPath } = options;
  const reason = !isDialError(error)
    ? transportError(error)
    : typeof socketPath === 'string'
      ? `dial unix ${socketPath}: connect: ${systemText(error)}`
      : dialError('tcp', String(host), Number(port), error);
  return `${method.charAt(0)}${method.slice(1).toLowerCase()} "${url}": ${reason}`;
}

type Setting = (flag: string, variable: string) => string;

function resolveTarget(setting: Setting, io: CliIo): Target {
  const address = setting('http-addr', 'CONSUL_HTTP_ADDR') || '127.0.0.1:8500';
  const basicAuth = io.env.CONSUL_HTTP_AUTH ?? '';
  const credentials = Buffer.from(basicAuth.includes(':') ? basicAuth : `${basicAuth}:`).toString('base64');
  const headers = basicAuth === '' ? {} : { Authorization: `Basic ${credentials}` };
  if (address.startsWith('unix://')) {
    const socketPath = address.slice(7);
    // Go percent-encodes a socket path in the host position.
    const authority = encodeURIComponent(socketPath);
    return { isTls: false, authority, prefix: '', headers, options: { socketPath } };
  }
  const scheme = /^([a-z][a-z0-9+.-]*):\/\//i.exec(address)?.[1];
  if (scheme !== undefined && scheme !== 'http' && scheme !== 'https')
    throw new Error(`Unknown protocol scheme: ${scheme}`);
  const [authority = '', ...folders] = (
    scheme === undefined ? address : address.slice(scheme.length + 3)
  ).split('/');
  const isTls = boolVariable('CONSUL_HTTP_SSL', false, io) || scheme === 'https';
  const url = URL.parse(`${isTls ? 'https' : 'http'}://${authority}`);
  if (url === null) throw new Error(`invalid address ${JSON.stringify(authority)}: use host:port`);
  const host = url.hostname.replace(/^\[|\]$/g, '');
  const port = Number(url.port) || (isTls ? 443 : 80);
  const prefix = folders.flatMap((folder) => (folder === '' ? [] : `/${folder}`)).join('');
  const options = { host, port, ...(isTls ? tlsOptions(setting, io) : {}) };
  return { isTls, authority, prefix, headers, options };
}

function tlsOptions(setting: Setting, io: CliIo): https.RequestOptions {
  const paths = [setting('client-cert', 'CONSUL_CLIENT_CERT'), setting('client-key', 'CONSUL_CLIENT_KEY')];
  if (paths.filter(Boolean).length === 1) throw new Error('both client cert and client key must be provided');
  const [cert, key] = paths.map((path) => (path === '' ? undefined : readNamedFile(path, '', readPemFile)));
  assertKeyMatchesCertificate(cert, key);
  const ca = readCaCertificates(setting('ca-file', 'CONSUL_CACERT'), setting('ca-path', 'CONSUL_CAPATH'));
  const name = setting('tls-server-name', 'CONSUL_TLS_SERVER_NAME');
  return {
    ca: ca.length === 0 ? undefined : ca,
    allowPartialTrustChain: true,
    cert,
    key,
    ...(name === '' ? {} : { servername: name }),
    rejectUnauthorized: boolVariable('CONSUL_HTTP_SSL_VERIFY', true, io),
  };
}

/** @throws Error if the key does not match the certificate */
function assertKeyMatchesCertificate(cert: string | undefined, key: string | undefined): void {
  try {
    if (cert !== undefined && key !== undefined)
      process.getBuiltinModule('node:tls').createSecureContext({ cert, key });
  } catch (error) {
    const isOther = messageOf(error).includes('key values mismatch');
    throw new Error(isOther ? 'tls: private key does not match public key' : `tls: ${messageOf(error)}`);
  }
}

/** Reads the CA file or, if none is given, every file in the CA directory. */
function readCaCertificates(file: string, folder: string): string[] {
  if (file !== '') {
    const pem = readNamedFile(file, 'Error loading CA File: ', readPemFile);
    if (pem.includes('-----BEGIN CERTIFICATE-----')) return [pem];
    throw new Error(`Error loading CA File: Couldn't parse PEM in: ${file}`);
  }
  if (folder === '') return [];
  let names: string[];
  try {
    names = readdirSync(folder).sort();
  } catch (error) {
    throw new Error(`lstat ${folder}: ${systemText(error)}`);
  }
  return names.map((name) => readNamedFile(join(folder, name), 'Error loading CA Path: ', readPemFile));
}

/** The token that `createApiClient` would send. */
export function secretOf(flags: ReadonlyMap<string, FlagValue>, io: CliIo): string {
  return tokenOf(settingsOf(flags, io));
}

function settingsOf(flags: ReadonlyMap<string, FlagValue>, io: CliIo): Setting {
  return (flag, variable) => String(flags.get(flag) ?? io.env[variable] ?? '');
}

/** Flags override environment variables. At the same level, a token file overrides a token. */
function tokenOf(setting: Setting): string {
  const isTokenFlag = setting('token', '') !== '';
  const file = setting('token-file', isTokenFlag ? '' : 'CONSUL_HTTP_TOKEN_FILE');
  if (file !== '') return readNamedFile(file, `Error loading token file ${file} : `).trim();
  return setting('token', 'CONSUL_HTTP_TOKEN');
}

/** An unparsable value yields false, regardless of `fallback`. */
function boolVariable(name: string, fallback: boolean, io: CliIo): boolean {
  const value = io.env[name] || String(fallback);
  const parsed = parseBool(value);
  if (parsed === undefined) {
    const error = `strconv.ParseBool: parsing ${JSON.stringify(value)}: invalid syntax`;
    stderrLog('consul-api', io).warn(`could not parse ${name}`, { error });
  }
  return parsed ?? false;
}

/** Encodes like Go: sorted by name, with `name=` for valueless parameters. */
function encodeQuery(query: Query): string {
  const pairs = Object.entries(query)
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([name, value]) =>
      value === undefined || value === false || value === ''
        ? []
        : [value === true ? '' : value].flat().map((one) => `${name}=${encodeURIComponent(String(one))}`),
    );
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`;
}

/** Percent-encodes a path like Go. */
export function encodePath(path: string): string {
  return encodeURI(path).replace(
    /[!'()*;,?#]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}
