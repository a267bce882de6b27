/** A connection before its TLS handshake: holds it until its turn, or refuses it if it is plaintext. */

import { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../env.ts';
import { ledger } from '../load/ledger.ts';
import { Flow, type Scheduler } from '../load/scheduler.ts';
import { connectionOf } from './connection.ts';

/** Measured resident memory. */
const TLS_BYTES = 46 * 1024;
/** Node.js gives a TLS socket an input buffer of 1 KiB, and keeps a larger one once that has been full. */
export const SMALL_READ_BYTES = 900;
export const LARGE_BUFFER_BYTES = 8 * 1024;
/** Above the first message of a handshake, also with post-quantum keys. */
const MAX_PARKED_BYTES = 4096;
/** Further programs share a lane, so that a client with varying messages gains little. */
const MAX_LANES_PER_ADDRESS = 8;
/** The handshake record type in every TLS version. Neither HTTP nor an agent protocol starts with this byte. */
export const TLS_HANDSHAKE = 22;
/** Go's exact response, which users search for. */
const PLAIN_HTTP_RESPONSE =
  'HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n';

/** Pauses the socket and puts its bytes back. @returns false if the connection has closed */
export type Unpark = () => boolean;

/**
 * Calls `onFirstBytes` once, or closes a connection that sends none in time. It keeps reading until `unpark`, because a
 * socket with unread data does not report that its peer has given up.
 */
export function parkSocket(
  socket: Socket,
  clock: Clock,
  timeoutMs: number,
  onFirstBytes: (unpark: Unpark, bytes: Buffer) => void,
): void {
  let received: Buffer | undefined;
  // HTTP servers allow half-open connections, which nothing else would close.
  const close = () => socket.destroy();
  const timer = clock.setTimer(timeoutMs, close);
  const cancel = () => timer.cancel();
  const receive = (chunk: Buffer) => {
    const isFirst = received === undefined;
    received = received === undefined ? chunk : Buffer.concat([received, chunk]);
    if (received.length > MAX_PARKED_BYTES) socket.pause();
    if (!isFirst) return;
    cancel();
    // The handshake is the first part of a request.
    if (chunk[0] === TLS_HANDSHAKE)
      connectionOf(socket).holdPartial(Math.min(chunk.length, SMALL_READ_BYTES));
    onFirstBytes(unpark, chunk);
  };
  const unpark = () => {
    if (!socket.readable) return false;
    socket.off('data', receive).off('end', close).off('close', cancel).pause().unshift(received);
    received = undefined;
    return true;
  };
  // The socket's next owner attaches its own error listener.
  socket.on('error', ignore).on('end', close).on('close', cancel).on('data', receive);
}

/** One program's waiting handshakes. Its oldest and newest take turns, so that a storm cannot bury a later client. */
interface Lane {
  readonly waiting: (() => void)[];
  takesNewest: boolean;
}

/** All handshakes are one caller of the scheduler, within which addresses take turns, and within those their programs. */
class Handshakes extends Flow {
  /** By address, and by the length of the first TLS record. That usually differs between the programs behind a load balancer. */
  readonly #lanes = new Map<string, Map<number, Lane>>();

  add(address: string, length: number, start: () => void): void {
    const lanes = this.#lanes.get(address) ?? new Map<number, Lane>();
    const key = lanes.has(length) || lanes.size < MAX_LANES_PER_ADDRESS ? length : 0;
    const lane = lanes.get(key) ?? { waiting: [], takesNewest: false };
    this.#lanes.set(address, lanes.set(key, lane));
    lane.waiting.push(start);
  }

  readonly startNext = (): void =>
    rotate(this.#lanes, (lanes) => {
      rotate(lanes, (lane) => {
        (lane.takesNewest ? lane.waiting.pop() : lane.waiting.shift())?.();
        lane.takesNewest = !lane.takesNewest;
        return lane.waiting.length;
      });
      return lanes.size;
    });
}

/** Serves the first entry, and moves it to the end. @param serve returns how much the entry has left */
function rotate<K, V>(map: Map<K, V>, serve: (value: V) => number): void {
  const [first] = map;
  if (first !== undefined && map.delete(first[0]) && serve(first[1]) > 0) map.set(...first);
}

const bySchedulers = new WeakMap<Scheduler, Handshakes>();

/** Starts a handshake in its turn. */
export function queueHandshake(socket: Socket, hello: Buffer, start: () => void): void {
  const { scheduler } = connectionOf(socket);
  if (scheduler === undefined) return void start();
  const handshakes = bySchedulers.get(scheduler) ?? new Handshakes('');
  bySchedulers.set(scheduler, handshakes);
  handshakes.add(socket.remoteAddress ?? '', hello.length < 5 ? 0 : hello.readUInt16BE(3), start);
  const task = scheduler.enqueue(handshakes, 'handshake');
  if (task === undefined) handshakes.startNext();
  else void task.ready.then(handshakes.startNext);
}

/** Counts a handshake that starts. @returns false if the socket has been closed at the memory limit instead */
export function admitTls(socket: Socket, mayRefuse = true): boolean {
  if (mayRefuse && !ledger.admitsConnection(TLS_BYTES)) socket.destroy();
  connectionOf(socket).add('connection', TLS_BYTES);
  socket.read = readSmall;
  return !socket.destroyed;
}

/** Call when a handshake is complete. */
export function secured(socket: TLSSocket): void {
  connectionOf(socket).holdPartial(0);
}

/** The handshake gets the bytes that have already arrived in pieces, which saves a sixth of a connection's memory. */
function readSmall(this: Socket, size = Math.min(SMALL_READ_BYTES, this.readableLength)): Buffer | null {
  // If one piece fails the handshake, Node.js would pass the next to a handle that is gone.
  return this.destroyed ? null : Socket.prototype.read.call(this, size);
}

/** Responds with 400 on an unparked socket, and closes it within `limitMs`. */
export function refusePlainHttp(socket: Socket, clock: Clock, limitMs: number): void {
  const timer = clock.setTimer(limitMs, () => socket.destroy());
  socket.on('close', () => timer.cancel());
  // Drain the request: closing with unread data resets the connection and may discard the response.
  socket.resume().end(PLAIN_HTTP_RESPONSE);
}

const ignore = (): void => undefined;
