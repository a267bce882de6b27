import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createSecureServer, createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2';
import { createServer as createTcpServer, type Server } from 'node:net';
import { createServer as createTlsServer } from 'node:tls';
import { afterEach, describe, expect, it } from 'vitest';
import { selfSigned } from '../../../shared/testing/self-signed.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { stallTolerantEnv } from '../../../shared/testing/stall-tolerant-env.ts';
import { closed, closedPort, listenOnLoopback } from '../testing/loopback.ts';
import type { TlsSettings } from './dial.ts';
import { grpcCheck } from './grpc-check.ts';
import { h2pingCheck } from './h2ping-check.ts';
import { tcpCheck } from './tcp-check.ts';
import type { CheckResult } from './types.ts';
import { udpCheck } from './udp-check.ts';

const { clock } = stallTolerantEnv();
const never = () => new AbortController().signal;
const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

describe('TCP', () => {
  const run = (address: string, timeoutMs = 5_000) => tcpCheck({ clock, address, timeoutMs })(never());

  it('passes when the address accepts', async () => {
    const server = createTcpServer((socket) => socket.on('error', () => {}));
    const port = await listenOnLoopback(server);
    cleanups.push(() => closed(server));
    expect(await run(`127.0.0.1:${port}`)).toEqual({
      status: 'passing',
      output: `TCP connect 127.0.0.1:${port}: Success`,
    });
  });

  it('does not reset a server that greets after the result', async () => {
    const server = createTcpServer({ allowHalfOpen: true });
    const accepted = once(server, 'connection');
    cleanups.push(() => closed(server));
    await run(`127.0.0.1:${await listenOnLoopback(server)}`);
    const [socket] = await accepted;
    const ended = once(socket.resume(), 'close');
    socket.write('hello\r\n', () => socket.end('ready\r\n'));
    expect(await ended).toEqual([false]);
  });

  it('disconnects from a server that never stops sending', async () => {
    const server = createTcpServer({ allowHalfOpen: true });
    const accepted = once(server, 'connection');
    cleanups.push(() => closed(server));
    const address = `127.0.0.1:${await listenOnLoopback(server)}`;
    await tcpCheck({ clock: new SimulatedClock(), address, timeoutMs: 1 })(never());
    const [socket] = await accepted;
    const send = (error) =>
      error || socket.write(Buffer.alloc(1 << 16), () => setImmediate(send, socket.destroyed));
    send(false);
    expect((await once(socket, 'error'))[0].code).toMatch(/EPIPE|ECONNRESET/);
  });

  it('is critical when it refuses', async () => {
    const port = await closedPort();
    expect(await run(`127.0.0.1:${port}`)).toEqual({
      status: 'critical',
      output: `dial tcp 127.0.0.1:${port}: connect: connection refused`,
      isRefused: true,
    });
  });

  it('reports an address without a port', async () => {
    expect((await run('web')).output).toBe('dial tcp: address web: missing port in address');
  });

  it('ends at once when cancelled', async () => {
    const controller = new AbortController();
    controller.abort();
    const result = await tcpCheck({ clock, address: '127.0.0.1:1', timeoutMs: 60_000 })(controller.signal);
    expect(result.status).toBe('critical');
  });
});

const pair = selfSigned();
describe.skipIf(pair === undefined)('TCP with TLS', () => {
  const run = async (server: Server, tls: Partial<TlsSettings>) => {
    const address = `localhost:${await listenOnLoopback(server)}`;
    cleanups.push(() => closed(server));
    const settings = { rejectUnauthorized: true, serverName: '', ...tls };
    const result = await tcpCheck({ clock, address, timeoutMs: 5_000, tls: settings })(never());
    return { ...result, output: result.output.replace(address, 'ADDRESS') };
  };
  const tlsServer = () => createTlsServer(pair ?? {});
  const success = { status: 'passing', output: 'TCP+TLS connect ADDRESS: Success' };

  it('requires a trusted certificate for the right name', async () => {
    expect(await run(tlsServer(), { ca: pair?.cert })).toEqual(success);
    expect(await run(tlsServer(), {})).toEqual({
      status: 'critical',
      output: 'tls: failed to verify certificate: x509: certificate signed by unknown authority',
    });
    expect((await run(tlsServer(), { ca: pair?.cert, serverName: 'db' })).status).toBe('critical');
  });

  it('accepts any certificate without verification, but still requires TLS', async () => {
    expect(await run(tlsServer(), { rejectUnauthorized: false })).toEqual(success);
    const plain = createTcpServer((socket) =>
      socket
        .on('error', () => {})
        .resume()
        .end('hello'),
    );
    expect((await run(plain, { rejectUnauthorized: false })).status).toBe('critical');
  });

  it('reports a peer that does not use TLS', async () => {
    const plain = createTcpServer((socket) => {
      socket.on('error', () => {});
      socket.on('data', () => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'));
    });
    expect(await run(plain, {})).toEqual({
      status: 'critical',
      output: 'tls: first record does not look like a TLS handshake',
    });
  });
});

describe('UDP', () => {
  const run = (port: number, timeoutMs = 2_000) =>
    udpCheck({ clock, address: `127.0.0.1:${port}`, timeoutMs })(never());

  function udpServer(answers: boolean): Promise<number> {
    const socket = createSocket('udp4');
    if (answers) socket.on('message', (_message, peer) => socket.send('x', peer.port, peer.address));
    cleanups.push(() => new Promise<void>((resolve) => socket.close(() => resolve())));
    return new Promise((resolve) => socket.bind(0, '127.0.0.1', () => resolve(socket.address().port)));
  }

  it('passes on a reply', async () => {
    const port = await udpServer(true);
    expect(await run(port)).toEqual({ status: 'passing', output: `UDP connect 127.0.0.1:${port}: Success` });
  });

  it('passes without a reply', async () => {
    expect((await run(await udpServer(false), 50)).status).toBe('passing');
  });

  it('is critical on a refusal', async () => {
    const result = await run(await closedPort());
    expect(result.status).toBe('critical');
    expect(result.output).toContain('connection refused');
  });
});

/** A health service that reports on `web` (SERVING), `db` (NOT_SERVING) and the whole server. */
function serveHealth(stream: ServerHttp2Stream): void {
  const chunks: Buffer[] = [];
  stream.on('error', () => {});
  stream.on('data', (chunk: Buffer) => chunks.push(chunk));
  stream.on('end', () => {
    const service = Buffer.concat(chunks).subarray(7).toString();
    if (service === 'silent') return;
    if (service === 'gone') {
      const trailers = { 'grpc-status': '5', 'grpc-message': 'unknown%20service' };
      stream.respond(
        { ':status': 200, 'content-type': 'application/grpc', ...trailers },
        { endStream: true },
      );
      return;
    }
    if (service === 'web page') {
      stream.respond({ ':status': 404 });
      stream.end('no');
      return;
    }
    stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }));
    stream.end(Buffer.from([0, 0, 0, 0, 2, 8, service === 'db' ? 2 : 1]));
  });
}

async function healthServer(server: Http2Server): Promise<string> {
  const sessions = new Set<{ destroy(): void }>();
  server.on('session', (session) => sessions.add(session));
  server.on('stream', serveHealth);
  cleanups.push(() => {
    for (const session of sessions) session.destroy();
    return closed(server);
  });
  return `127.0.0.1:${await listenOnLoopback(server)}`;
}

describe('gRPC', () => {
  const run = (target: string, timeoutMs = 5_000, tls?: TlsSettings): Promise<CheckResult> =>
    grpcCheck({ clock, target, tls, timeoutMs })(never());

  it.each([
    ['', 'passing', 'gRPC check TARGET: success'],
    ['/web', 'passing', 'gRPC check TARGET/web: success'],
    ['/db', 'critical', 'gRPC TARGET/db serving status: NOT_SERVING'],
    ['/gone', 'critical', 'rpc error: code = NotFound desc = unknown service'],
    ['/web page', 'critical', 'rpc error: code = Unknown desc = unexpected HTTP status 404'],
  ])('service %j is %s', async (service, status, output) => {
    const address = await healthServer(createServer());
    const result = await run(address + service);
    expect(result).toEqual({ status, output: output.replace('TARGET', address) });
  });

  it('times out without a response', async () => {
    const address = await healthServer(createServer());
    expect(await run(`${address}/silent`, 150)).toEqual({
      status: 'critical',
      output: 'rpc error: code = DeadlineExceeded desc = context deadline exceeded',
    });
  });

  it('reports a refused connection', async () => {
    const port = await closedPort();
    expect(await run(`127.0.0.1:${port}`)).toEqual({
      status: 'critical',
      output: `rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing dial tcp 127.0.0.1:${port}: connect: connection refused"`,
    });
  });

  it.skipIf(pair === undefined)('supports TLS', async () => {
    const address = await healthServer(createSecureServer(pair ?? {}));
    const skip = { rejectUnauthorized: false, serverName: '' };
    expect((await run(address, 5_000, skip)).status).toBe('passing');
    const verify = { rejectUnauthorized: true, serverName: '' };
    expect((await run(address, 5_000, verify)).output).toContain(
      'tls: failed to verify certificate: x509: certificate signed by unknown authority',
    );
  });
});

describe('H2PING', () => {
  const run = (address: string) => h2pingCheck({ clock, address, tls: undefined, timeoutMs: 300 })(never());

  it('passes when the ping is acknowledged', async () => {
    const address = await healthServer(createServer());
    expect(await run(address)).toEqual({ status: 'passing', output: 'HTTP2 ping was successful' });
  });

  it('is critical when the connection is refused', async () => {
    const port = await closedPort();
    expect((await run(`127.0.0.1:${port}`)).output).toBe(
      `Failed to dial to 127.0.0.1:${port}: dial tcp 127.0.0.1:${port}: connect: connection refused`,
    );
  });

  it('is critical when the peer does not speak HTTP/2', async () => {
    const server = createTcpServer((socket) => {
      socket.on('error', () => {});
      socket.resume();
    });
    const port = await listenOnLoopback(server);
    const result = await run(`127.0.0.1:${port}`);
    expect(result.status).toBe('critical');
    server.close();
  });
});
