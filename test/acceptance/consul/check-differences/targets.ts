/** Loopback servers for health checks: scripted HTTP/1 responses, TLS with several certificates, HTTP/2 and gRPC. */

import { readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttp2Server, createSecureServer, type ServerHttp2Stream } from 'node:http2';
import { createServer, type Server, type Socket } from 'node:net';
import { join } from 'node:path';
import { createServer as createTlsServer } from 'node:tls';
import { freePorts } from '../../../../shared/testing/ports.ts';
import { createPki } from '../../private-pki.ts';

/** `raw` is plain HTTP/1 and `tls` the same over TLS. `h2` and `h2c` speak only HTTP/2, and serve gRPC too. */
const SERVERS = ['raw', 'tls', 'h2', 'h2c', 'commonName'] as const;
export type Ports = Readonly<Record<(typeof SERVERS)[number], number>>;

/** A binary string for HTTP/1, or the fields of an HTTP/2 response. */
export type Scripted = string | Readonly<Record<string, string | number | string[]>>;

export interface Targets {
  readonly ports: Ports;
  /** The CA certificates of all servers. */
  readonly caFile: string;
  /** Responses by request target. Any other request gets a 200 whose body describes that request. */
  readonly script: Map<string, Scripted>;
  stop(): void;
}

const TLS_HANDSHAKE = '\x16';
const ALT_NAMES =
  'IP:127.0.0.1,IP:::1,IP:192.0.2.7,DNS:localhost,DNS:web.example.test,DNS:*.apps.example.test,DNS:*.internal';

export async function startTargets(folder: string): Promise<Targets> {
  const issue = createPki(folder);
  const files = [issue('target', ALT_NAMES), issue('localhost', 'email:nobody@example.test')];
  const [named, commonName] = files.map((each) => ({
    cert: readFileSync(each.cert_file),
    key: readFileSync(each.key_file),
  }));
  const caFile = join(folder, 'authorities.pem');
  writeFileSync(caFile, files.map((each) => readFileSync(each.ca_file, 'utf8')).join(''));
  const script = new Map<string, Scripted>();
  const http1 = (socket: Socket) => serveHttp1(socket, script);
  const http2 = (stream: ServerHttp2Stream, fields: Fields) => serveHttp2(stream, fields, script);
  const numbers = await freePorts(SERVERS.length);
  const ports = Object.fromEntries(SERVERS.map((name, at) => [name, numbers[at]])) as Ports;
  const limits = { maxSendHeaderBlockLength: 1 << 20 };
  const create = (): Record<keyof Ports, Server> => ({
    raw: createServer({ noDelay: true }, http1),
    tls: createTlsServer({ ...named }, http1),
    h2: createSecureServer({ ...named, ...limits }).on('stream', http2),
    h2c: createHttp2Server().on('stream', http2),
    commonName: createTlsServer({ ...commonName }, http1),
  });
  const servers = ['127.0.0.1', '127.0.0.2', '::1'].flatMap((host) => {
    const created = create();
    return SERVERS.map((name) => created[name].listen(ports[name], host));
  });
  await Promise.all(servers.map((server) => new Promise((resolve) => server.once('listening', resolve))));
  const stop = () => {
    for (const server of servers) server.close();
  };
  return { ports, caFile, script, stop };
}

type Fields = Readonly<Record<string, unknown>>;

function serveHttp1(socket: Socket, script: ReadonlyMap<string, Scripted>): void {
  let text = '';
  socket.on('error', () => undefined);
  socket.on('data', (bytes: Buffer) => {
    text += bytes.toString('latin1');
    if (text.startsWith(TLS_HANDSHAKE)) socket.end('HTTP/1.1 400 Bad Request\r\n\r\n');
    const end = text.indexOf('\r\n\r\n');
    const [line = '', ...fields] = text.slice(0, end).split('\r\n');
    const body = text.slice(end + 4);
    const length = Number(/\r\nContent-Length: (\d+)/.exec(text)?.[1] ?? 0);
    if (end < 0 || body.length < length || socket.writableEnded) return;
    const scripted = script.get(line.split(' ')[1] ?? '');
    const echo = `HTTP/1.1 200 OK\r\n\r\n${describe(socket, line, fields, body)}`;
    socket.end(typeof scripted === 'string' ? scripted : echo, 'latin1');
  });
}

function serveHttp2(stream: ServerHttp2Stream, fields: Fields, script: ReadonlyMap<string, Scripted>): void {
  let body = '';
  stream.on('error', () => undefined);
  stream.on('data', (bytes: Buffer) => {
    body += bytes.toString('latin1');
  });
  stream.on('end', () => {
    if (stream.destroyed) return;
    if (fields['content-type'] === 'application/grpc') return serveGrpc(stream, fields, body);
    const scripted = script.get(String(fields[':path']));
    const lines = Object.entries(fields).map(([name, value]) => `${name}: ${value}`);
    const description = describe(stream.session?.socket, 'HTTP/2', lines, body);
    stream.respond(typeof scripted === 'object' ? scripted : {});
    if (!stream.writableEnded) stream.end(description, 'latin1');
  });
}

/** The service `echo` fails with the request's authority as its message, and `down` is not serving. */
function serveGrpc(stream: ServerHttp2Stream, fields: Fields, body: string): void {
  const head = { ':status': 200, 'content-type': 'application/grpc' };
  if (body.endsWith('echo')) {
    stream.respond(
      { ...head, 'grpc-status': 5, 'grpc-message': String(fields[':authority']) },
      { endStream: true },
    );
    return;
  }
  stream.respond(head, { waitForTrailers: true });
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': 0 }));
  stream.end(Buffer.from([0, 0, 0, 0, 2, 8, body.endsWith('down') ? 2 : 1]));
}

/** Leaves out `Accept-Encoding`, a documented difference, and the order of fields with different names. */
function describe(socket: Socket | undefined, line: string, fields: readonly string[], body: string): string {
  const nameOf = (field: string) => field.slice(0, field.indexOf(':', 1)).toLowerCase();
  const shown = fields
    .filter((field) => nameOf(field) !== 'accept-encoding')
    .sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  const serverName = (socket && Reflect.get(socket, 'servername')) || '';
  return [line, `SNI ${serverName}`, ...shown, body].join('\n');
}
