/** One connection between two programs: who is at the other end, what it may open, and everything that travels on it. */

import type { Body } from '../body.ts';
import type { Clock, Timer } from '../env.ts';
import { SlotMap } from '../slots.ts';
import {
  FrameReader,
  FrameWriter,
  type HeadPart,
  KIND,
  MAX_HEAD_BYTES,
  RESET,
  readData,
  readHead,
  readNumber,
  violation,
  WINDOW_BYTES,
  WireError,
} from './frames.ts';
import { BASE_LEVEL, SUPPORTED_LEVEL } from './protocol-level.ts';
import { type Carrier, Stream, type StreamListener } from './stream.ts';

/** What a side says of itself before anything else. Proofs of it belong here as well. */
export interface Hello {
  /** What the dialler came for: the requests of HTTP clients, calls and snapshots, or Raft's messages. */
  readonly service: 'http' | 'rpc' | 'raft';
  /** Node UUID of the speaker. */
  readonly from?: string;
  /** Node UUID of whom it means to reach, so that a call to an address that changed hands does no harm. */
  readonly to?: string;
  /** `host:port` where the speaker takes connections. */
  readonly address?: string;
  /** The sender's protocol level, filled in by `Connection`. 0.2.0 neither sends nor reads it. */
  readonly level?: number;
}

/** What a peer may open here: what is missing, it may not. */
export interface Service {
  /** Answers by `stream.send`; what is heard of the stream from then on goes to `stream.listener`. */
  readonly request?: (stream: Stream, head: string, body: Body) => void;
  /** The bytes are a view of what came in. */
  readonly message?: (bytes: Buffer) => void;
  /** The connection has ended. */
  readonly closed?: () => void;
}

/** A connected byte stream, or one that is being connected. Sockets of node:net and node:tls are such. */
export interface WireSocket {
  readonly writableLength: number;
  /** @returns false when the writer should wait for `drain` */
  write(bytes: Uint8Array): boolean;
  cork(): void;
  uncork(): void;
  pause(): unknown;
  resume(): unknown;
  end(): unknown;
  destroy(): unknown;
  on(event: 'data', listener: (bytes: Buffer) => void): unknown;
  on(event: 'drain' | 'end' | 'close', listener: () => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
}

export interface ConnectionOptions {
  readonly clock: Clock;
  readonly hello: Hello;
  /**
   * Makes this the accepting end: says what a peer may open, by what it said of itself and whatever the socket proves.
   * The one place where that is decided. Throws to refuse, which the peer is not told the reason of.
   */
  readonly admit?: (peer: Hello, connection: Connection) => Service;
  /** Called with the peer's protocol level before any message is exchanged. Throws to refuse the peer. */
  readonly verifyLevel?: (level: number) => void;
  /** Until the other end must have said who it is, milliseconds. */
  readonly helloLimitMs: number;
  /** An end that owes something and is silent for so long counts as dead, milliseconds; default 9000. */
  readonly silenceMs?: number;
  /** How much of a long body may wait for its reader, bytes; default `WINDOW_BYTES`. */
  readonly windowBytes?: number;
  /** Of bodies that wait at the answering end, its own answers included; beyond it they are refused. Default 256 MiB. */
  readonly maxHeldBytes?: number;
  /** Called once, when it is over. */
  readonly closed: (error: Error) => void;
}

/** Requests in progress on one connection, waits included. */
export const MAX_STREAMS = 16_384;
const MAX_HELD_BYTES = 256 * 1024 * 1024;
/** A peer that does not take what it is sent is sent no more requests and messages. */
const MAX_UNSENT_BYTES = 64 * 1024 * 1024;
/** Above this many unsent bytes the answering end reads no more requests. */
const CONGESTED_BYTES = 1024 * 1024;
/** Of long bodies in one write. */
const BURST_BYTES = 256 * 1024;
const SILENCE_MS = 9000;
/** Looks at an end that owes something, during the time after which its silence means death. */
const LOOKS = 3;
const PROBE_MS = 1000;
/** A dialler ends a connection that was not used for so long. */
const IDLE_MS = 300_000;
/** The last number is close to the first one used, as in Linux's count of ticks: so what happens there is tested. */
const MAX_STREAM = 2 ** 32 - 1;
const FIRST_STREAM = MAX_STREAM - 1000;

/**
 * It may be used before the other end has said who it is, even before there is a socket: what is sent waits.
 *
 * Invariant: `#streams` has the streams whose answer isn't complete, `#sending` those of them that have more to send
 * than fits a frame and are allowed to, in the order of their turns. Nothing happens once `#isClosed`.
 */
export class Connection implements Carrier {
  /** The peer's protocol level; undefined before the handshake. */
  peerLevel: number | undefined;
  readonly windowBytes: number;
  readonly #options: ConnectionOptions;
  readonly #silenceMs: number;
  readonly #maxHeldBytes: number;
  readonly #reader = new FrameReader((kind, stream, bytes, at, end) =>
    this.#frame(kind, stream, bytes, at, end),
  );
  readonly #writer = new FrameWriter();
  readonly #streams = new SlotMap<number, Stream>();
  readonly #sending = new Set<Stream>();
  #socket: WireSocket | undefined;
  #service: Service | undefined;
  #isLeaving = false;
  #isClosed = false;
  #isFlushing = false;
  #isSocketFull = false;
  #lastStream = FIRST_STREAM;
  #heldBytes = 0;
  /** Streams opened since the last write: nothing of them has left the process. */
  #unsent: Stream[] = [];
  #timer: Timer;
  /** Since something was heard, or since there was nothing to be heard. */
  #looks = 0;
  /** A message was sent since the last look. */
  #hasSpoken = false;
  #isProbed = false;
  readonly #flush = () => this.flush();

  constructor(options: ConnectionOptions) {
    this.#options = options;
    this.#silenceMs = options.silenceMs ?? SILENCE_MS;
    this.#maxHeldBytes = options.maxHeldBytes ?? MAX_HELD_BYTES;
    this.windowBytes = options.windowBytes ?? WINDOW_BYTES;
    this.#timer = options.clock.setTimer(options.helloLimitMs, () => this.close(new Error('i/o timeout')));
  }

  /** Whether the other end has said who it is. */
  get isGreeted(): boolean {
    return this.#service !== undefined;
  }

  /** It takes requests and messages. */
  get isUsable(): boolean {
    return !this.#isClosed && !this.#isLeaving;
  }

  /** As many requests are in progress as there may be. */
  get isFull(): boolean {
    return this.#streams.size >= MAX_STREAMS;
  }

  /** Goes on over this socket. */
  start(socket: WireSocket): void {
    if (this.#isClosed) {
      socket.on('error', () => undefined);
      socket.destroy();
      return;
    }
    this.#socket = socket;
    socket.on('data', (chunk) => this.#receive(chunk));
    socket.on('drain', () => {
      this.#isSocketFull = false;
      socket.resume();
      if (this.#sending.size > 0) this.flush();
    });
    socket.on('end', () => this.close());
    socket.on('error', (error) => this.close(error));
    socket.on('close', () => this.close());
    if (this.#options.admit === undefined) this.#sayHello(socket);
  }

  /**
   * Asks. What can't be sent ends like what is lost on the way.
   *
   * @param isEnd the body is complete; otherwise it goes on by `stream.write`
   */
  request(head: string, body: Uint8Array, listener: StreamListener, isEnd = true): Stream {
    do this.#lastStream = this.#lastStream === MAX_STREAM ? 1 : this.#lastStream + 1;
    while (this.#streams.has(this.#lastStream));
    const stream = new Stream(this.#lastStream, this, false, listener);
    const refusal = this.#refusal(head);
    if (refusal !== undefined) {
      stream.fail(new WireError('not-sent', refusal));
      return stream;
    }
    if (this.#streams.size === 0 && !this.#hasSpoken) this.#looks = 0;
    this.#streams.set(stream.id, stream);
    this.#unsent.push(stream);
    stream.send(0, head, body, isEnd);
    return stream;
  }

  /** Sends a message at once. @returns false when it is lost: the connection has ended, or too much waits already */
  message(...parts: readonly Uint8Array[]): boolean {
    if (this.#refusal('') !== undefined) return false;
    if (this.#streams.size === 0 && !this.#hasSpoken) this.#looks = 0;
    this.#hasSpoken = true;
    this.#writer.frame(KIND.message, ...parts);
    this.flush();
    return true;
  }

  /** No new requests; the end that dialled ends it with the last answer. */
  leave(): void {
    if (!this.isUsable) return;
    if (this.#options.admit !== undefined) this.#writer.frame(KIND.leave);
    this.#isLeaving = true;
    this.frames();
  }

  /** The other end is said to be gone: it is, unless it shows within a second that it isn't. */
  probe(): void {
    if (this.#streams.size === 0) return;
    this.#isProbed = true;
    this.frames().frame(KIND.ping);
    this.#options.clock.setTimer(PROBE_MS, () => {
      if (this.#isProbed) this.close(new Error('i/o timeout'));
    });
  }

  close(error: Error = new Error('EOF')): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer.cancel();
    this.#socket?.destroy();
    this.#options.closed(error);
    this.#service?.closed?.();
    const unsent = new Set(this.#unsent);
    for (const stream of this.#streams.all())
      stream.fail(new WireError(unsent.has(stream) ? 'not-sent' : 'broken', error.message, error));
  }

  /** Everything that this turn of the event loop had to say, in one write, with long bodies taking turns. */
  flush(): void {
    this.#isFlushing = false;
    const socket = this.#socket;
    if (socket === undefined || this.#service === undefined || this.#isClosed) return;
    for (const stream of this.#sending) {
      if (this.#isSocketFull || this.#writer.bytes >= BURST_BYTES) break;
      this.#sending.delete(stream);
      if (stream.sendPiece(this.#writer)) this.#sending.add(stream);
    }
    if (this.#unsent.length > 0) this.#unsent = [];
    const pieces = this.#writer.take();
    const [only] = pieces;
    if (pieces.length === 1 && only !== undefined) this.#isSocketFull = !socket.write(only);
    else if (pieces.length > 1) {
      socket.cork();
      for (const piece of pieces) this.#isSocketFull = !socket.write(piece);
      socket.uncork();
    }
    // The accepting end leaves that to the other one: what is on its way can still be refused, and so is known not to be done.
    const isEnding = this.#isLeaving && this.#options.admit === undefined;
    if (isEnding && this.#streams.size === 0) socket.end();
    else if (this.#options.admit !== undefined && socket.writableLength > CONGESTED_BYTES) socket.pause();
    else if (this.#sending.size > 0 && !this.#isSocketFull) this.frames();
  }

  frames(): FrameWriter {
    if (!this.#isFlushing) {
      this.#isFlushing = true;
      setImmediate(this.#flush);
    }
    return this.#writer;
  }

  enqueue(stream: Stream): void {
    this.#sending.add(stream);
    this.frames();
  }

  hold(bytes: number): boolean {
    if (bytes > 0 && this.#options.admit !== undefined && this.#heldBytes + bytes > this.#maxHeldBytes)
      return false;
    this.#heldBytes += bytes;
    return true;
  }

  forget(stream: Stream): void {
    this.#streams.delete(stream.id);
    this.#sending.delete(stream);
    if (this.#isLeaving && this.#streams.size === 0) this.frames();
  }

  #refusal(head: string): string | undefined {
    if (this.#isClosed) return 'the connection has ended';
    if (this.#isLeaving) return 'the peer is about to end';
    if (this.isFull) return 'too many requests in progress';
    if (head.length > MAX_HEAD_BYTES) return `headers of ${head.length} bytes are too long`;
    const unsentBytes = this.#writer.bytes + (this.#socket?.writableLength ?? 0);
    return unsentBytes > MAX_UNSENT_BYTES ? 'the peer does not keep up' : undefined;
  }

  #sayHello(socket: WireSocket): void {
    const first = new FrameWriter();
    first.frame(KIND.hello, Buffer.from(JSON.stringify({ level: SUPPORTED_LEVEL, ...this.#options.hello })));
    for (const piece of first.take()) socket.write(piece);
  }

  #greet(kind: number, payload: Buffer): void {
    if (kind !== KIND.hello) throw violation(`a frame of kind ${kind} before its hello`);
    const { admit } = this.#options;
    const peer = readHello(payload);
    this.peerLevel = peer.level ?? BASE_LEVEL;
    this.#options.verifyLevel?.(this.peerLevel);
    const service = admit?.(peer, this) ?? {};
    if (this.#isClosed || this.#socket === undefined) return;
    if (admit !== undefined) this.#sayHello(this.#socket);
    this.#service = service;
    this.#reader.isGreeted = true;
    this.#timer.cancel();
    if (admit === undefined) this.#look();
    this.flush();
  }

  #receive(chunk: Buffer): void {
    this.#looks = 0;
    this.#isProbed = false;
    if (this.#isClosed) return;
    try {
      this.#reader.push(chunk);
    } catch (error) {
      this.close(error instanceof Error ? error : new Error(String(error)));
    }
  }

  #frame(kind: number, id: number, bytes: Buffer, at: number, end: number): void {
    if (this.#isClosed) return;
    if (this.#service === undefined) {
      this.#greet(kind, bytes.subarray(at, end));
      return;
    }
    // Frames of a stream that is over may have been on their way.
    const stream = this.#streams.get(id);
    const isAccepting = this.#options.admit !== undefined;
    if (kind === KIND.head) {
      const part = readHead(bytes, at, end);
      if (!isAccepting) stream?.receiveAnswer(part);
      else if (stream !== undefined || part.status !== 0) throw violation(`a second request ${id}`);
      else this.#accept(id, part);
    } else if (kind === KIND.data) stream?.receive(readData(bytes, at, end));
    else if (kind === KIND.window) stream?.widen(readNumber(bytes, at, end));
    else if (kind === KIND.reset) stream?.fail(resetError(readNumber(bytes, at, end)));
    else if (kind === KIND.message && this.#service.message !== undefined)
      this.#service.message(bytes.subarray(at, end));
    else if (kind === KIND.ping && isAccepting) this.frames().frame(KIND.pong);
    else if (kind === KIND.leave && !isAccepting) this.leave();
    else if (kind !== KIND.pong || isAccepting) throw violation(`a frame of kind ${kind}`);
  }

  #accept(id: number, part: HeadPart): void {
    const request = this.#service?.request;
    // A body in pieces may fill its window before anyone reads it.
    const heldBytes = part.body.length + (part.isEnd ? 0 : this.windowBytes);
    const isTaken = request !== undefined && !this.#isLeaving && !this.isFull;
    if (!isTaken || !this.hold(heldBytes)) {
      this.frames().number(KIND.reset, id, RESET.refused);
      return;
    }
    const stream = new Stream(id, this, true, NOBODY);
    this.#streams.set(id, stream);
    request(stream, part.head, stream.receiveHead(part, heldBytes));
  }

  /** Asks for a sign of life where something is owed, and ends what is dead or was not used for long. */
  #look(): void {
    const isOwed = this.#hasSpoken || this.#streams.size > 0;
    const everyMs = this.#silenceMs / LOOKS;
    this.#hasSpoken = false;
    this.#looks++;
    if (isOwed && this.#looks > LOOKS) this.close(new Error('i/o timeout'));
    else if (!isOwed && this.#looks * everyMs >= IDLE_MS) this.close(new Error('not used for long'));
    if (this.#isClosed) return;
    if (isOwed) this.frames().frame(KIND.ping);
    this.#timer = this.#options.clock.setTimer(everyMs, () => this.#look());
  }
}

const NOBODY: StreamListener = { closed: () => undefined };

const SERVICES: readonly unknown[] = ['http', 'rpc', 'raft'] satisfies Hello['service'][];

/** @throws Error when it is none */
function readHello(payload: Buffer): Hello {
  const { address, from, level, service, to } = JSON.parse(payload.toString()) as Record<
    keyof Hello,
    unknown
  >;
  const isText = [address, from, to].every((value) => value === undefined || typeof value === 'string');
  const isLevel = level === undefined || Number.isSafeInteger(level);
  if (!isText || !isLevel || !SERVICES.includes(service)) throw violation('a hello that is none');
  return { address, from, level, service, to } as Hello;
}

function resetError(reason: number): WireError {
  if (reason === RESET.refused) return new WireError('not-sent', 'the peer took no more requests');
  return new WireError('broken', reason === RESET.cancelled ? 'canceled' : 'the peer broke its answer off');
}
