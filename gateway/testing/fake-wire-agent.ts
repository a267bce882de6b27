/** A scriptable fake agent for the multiplexed gateway protocol. */

import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { realEnv } from '../../shared/env.ts';
import { Connection } from '../../shared/wire/connection.ts';
import { FrameWriter, type WireError } from '../../shared/wire/frames.ts';
import { UPGRADE_PROTOCOL } from '../../shared/wire/http.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import { PING } from '../upstream/transport.ts';

export interface AgentRequest {
  readonly stream: Stream;
  readonly head: readonly string[];
  body: string;
  isComplete: boolean;
  /** The error that closed the stream, if any. */
  error: WireError | undefined;
}

export class FakeWireAgent {
  url = '';
  /** 'wire' accepts the upgrade, 'http' treats it as a normal request, and 'silent' never responds. */
  offers: 'wire' | 'http' | 'silent' = 'wire';
  connections = 0;
  readonly requests: AgentRequest[] = [];
  /** Targets received over plain HTTP, including declined upgrades. */
  readonly byHttp: string[] = [];
  onRequest: (request: AgentRequest) => void = () => undefined;
  /** The most recent connection. */
  connection: Connection | undefined;
  #server: Server | undefined;
  #socket: Duplex | undefined;
  readonly #all = new Set<Duplex>();

  static async start(port = 0): Promise<FakeWireAgent> {
    const agent = new FakeWireAgent();
    await agent.listen(port);
    return agent;
  }

  async listen(port: number): Promise<void> {
    const server = createServer(
      { shouldUpgradeCallback: () => this.offers !== 'http' },
      (request, response) => {
        if (request.method !== PING.method) this.byHttp.push(request.url ?? '');
        if (request.headers.upgrade === undefined) response.end(`http ${request.url}`);
        else response.writeHead(404).end();
      },
    );
    server.on('upgrade', (_request, socket) => this.#upgrade(socket));
    server.on('connection', (socket) => {
      this.#all.add(socket);
      socket.on('close', () => this.#all.delete(socket));
    });
    await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve));
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    this.#server = server;
  }

  /** Writes raw frames, bypassing the connection's state. */
  sendFrames(write: (frames: FrameWriter) => void): void {
    const frames = new FrameWriter();
    write(frames);
    this.sendBytes(Buffer.concat(frames.take()));
  }

  sendBytes(bytes: Uint8Array): void {
    this.#socket?.write(bytes);
  }

  /** Simulates a paused process whose connections stay open. */
  hang(): void {
    this.#socket?.pause();
  }

  /** Resets existing connections and refuses new ones. */
  async die(): Promise<void> {
    const closed = new Promise((resolve) => this.#server?.close(resolve));
    this.breakConnections();
    await closed;
  }

  breakConnections(): void {
    for (const socket of this.#all) socket.destroy();
  }

  #upgrade(socket: Duplex): void {
    if (this.offers === 'silent') return;
    this.connections++;
    this.#socket = socket;
    socket.write(
      `HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`,
    );
    this.connection = new Connection({
      clock: realEnv.clock,
      hello: { service: 'http' },
      helloLimitMs: 5000,
      admit: () => ({ request: (stream, head, body) => void this.#take(stream, head, body) }),
      closed: () => undefined,
    });
    this.connection.start(socket);
  }

  async #take(stream: Stream, head: string, body: Uint8Array | ReadableStream<Uint8Array>): Promise<void> {
    const request: AgentRequest = {
      stream,
      head: head.split('\n'),
      body: '',
      isComplete: false,
      error: undefined,
    };
    stream.listener = {
      closed: (error) => {
        request.error = error;
      },
    };
    if (body instanceof Uint8Array) {
      request.body = Buffer.from(body).toString();
      request.isComplete = true;
    }
    this.requests.push(request);
    this.onRequest(request);
    if (body instanceof Uint8Array) return;
    for await (const chunk of body) request.body += Buffer.from(chunk).toString();
    request.isComplete = true;
  }
}
