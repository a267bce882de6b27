/** Simulated TCP sockets for the RPC layer. */

import { EventEmitter } from 'node:events';
import type { AcceptedSocket, RpcNetwork } from '../../../node/rpc/network.ts';
import type { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { KIND } from '../../../shared/wire/frames.ts';
import type { Host } from './host.ts';
import { type Links, RETRANSMIT_MS } from './links.ts';

/** A socket signals backpressure at this many undelivered bytes. */
const HIGH_WATER_BYTES = 64 * 1024;

interface Listener {
  readonly incarnation: number;
  readonly accept: (socket: AcceptedSocket) => void;
}

/** Tracks the hosts, listeners and open sockets. */
export class SocketNetwork {
  readonly clock: SimulatedClock;
  readonly links: Links;
  /** Sees all data that reaches a process. */
  onArrival: ((from: Host, to: Host, bytes: Buffer) => void) | undefined;
  readonly #hosts = new Map<string, Host>();
  readonly #listeners = new Map<string, Listener>();
  readonly #open = new Set<SimulatedSocket>();

  constructor(clock: SimulatedClock, links: Links) {
    this.clock = clock;
    this.links = links;
  }

  add(host: Host): void {
    this.#hosts.set(host.ip, host);
  }

  hostAt(ip: string): Host | undefined {
    return this.#hosts.get(ip);
  }

  /** Creates the network interface for a host's current process. */
  of(host: Host): RpcNetwork {
    const { incarnation } = host;
    return {
      connect: (ip, port) => this.#connect(host, incarnation, ip, port),
      listen: async (_bind, port, accept) => {
        const address = `${host.ip}:${port}`;
        this.#listeners.set(address, { incarnation, accept });
        return {
          port,
          close: async () => {
            if (this.#listeners.get(address)?.incarnation === incarnation) this.#listeners.delete(address);
          },
        };
      },
    };
  }

  /** Closes the connections of an exited process. Peers are notified unless the machine has lost power. */
  ended(host: Host): void {
    for (const socket of [...this.#open]) if (socket.host === host) socket.vanish();
  }

  /** After a restart, resets the connections of the previous process. */
  restarted(host: Host): void {
    for (const socket of [...this.#open])
      if (socket.host !== host && socket.far?.host === host && socket.far.isGone) socket.reset();
  }

  opened(socket: SimulatedSocket): void {
    this.#open.add(socket);
  }

  closed(socket: SimulatedSocket): void {
    this.#open.delete(socket);
  }

  #connect(host: Host, incarnation: number, ip: string, port: number): SimulatedSocket {
    const near = new SimulatedSocket(this, host, incarnation, ip);
    const attempt = () => {
      if (near.destroyed || incarnation !== host.incarnation) return;
      const target = this.#hosts.get(ip);
      // The SYN is dropped, so only the client's own timeout ends the attempt.
      if (target === undefined || !target.hasPower || !this.links.isConnected(host.ip, ip)) {
        this.clock.setTimer(5 * RETRANSMIT_MS, attempt);
        return;
      }
      const listener = this.#listeners.get(`${ip}:${port}`);
      if (listener === undefined || listener.incarnation !== target.incarnation) {
        host.run(incarnation, () => near.fail(Object.assign(new Error('refused'), { code: 'ECONNREFUSED' })));
        return;
      }
      const far = new SimulatedSocket(this, target, target.incarnation, host.ip);
      far.far = near;
      target.run(target.incarnation, () => {
        if (!far.destroyed) listener.accept(far);
      });
      near.connected(far);
    };
    this.clock.setTimer(2 * this.links.reliableDelayMs(host.ip, ip), attempt);
    return near;
  }
}

/**
 * One end of a connection. Raft messages, one per write, can be lost, duplicated and reordered. All other
 * data arrives intact and in order, possibly late.
 *
 * Invariant: `#arrived` holds data not yet emitted to a listener, and `#outgoing` is in write order.
 */
class SimulatedSocket extends EventEmitter implements AcceptedSocket {
  readonly host: Host;
  readonly remoteAddress: string;
  far: SimulatedSocket | undefined;
  destroyed = false;
  writableLength = 0;
  /** The owning process exited without closing the socket. */
  isGone = false;
  readonly #network: SocketNetwork;
  readonly #incarnation: number;
  readonly #outgoing: { readonly bytes: Buffer | undefined; readonly atMs: number }[] = [];
  #isSending = false;
  /** Written since `cork`. */
  #corked: Uint8Array[] | undefined;
  #isPaused = false;
  #arrived: Buffer[] = [];

  constructor(network: SocketNetwork, host: Host, incarnation: number, remoteAddress: string) {
    super();
    this.#network = network;
    this.host = host;
    this.#incarnation = incarnation;
    this.remoteAddress = remoteAddress;
    network.opened(this);
  }

  /** Completes the connection and sends the buffered writes. */
  connected(far: SimulatedSocket): void {
    this.far = far;
    this.#sendNext();
  }

  override on(event: string | symbol, listener: (...args: never[]) => void): this {
    super.on(event, listener as (...args: unknown[]) => void);
    if (event === 'data')
      this.#network.clock.setTimer(0, () => this.host.run(this.#incarnation, () => this.#flow()));
    return this;
  }

  write(bytes: Uint8Array): boolean {
    if (this.destroyed || this.isGone || this.host.incarnation !== this.#incarnation) return false;
    if (this.#corked !== undefined) this.#corked.push(bytes);
    else if (isMessage(bytes)) this.#sendMessage(Buffer.from(bytes));
    else this.#sendInOrder(Buffer.from(bytes));
    return this.writableLength < HIGH_WATER_BYTES;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#network.clock.setTimer(0, () => this.host.run(this.#incarnation, () => this.#flow()));
  }

  cork(): void {
    this.#corked = [];
  }

  uncork(): void {
    const pieces = this.#corked ?? [];
    this.#corked = undefined;
    this.write(Buffer.concat(pieces));
  }

  end(): void {
    this.destroy();
  }

  /** Closes the connection. The peer is notified when the network allows. */
  destroy(): void {
    if (this.destroyed) return;
    this.#end();
    this.#sendInOrder(undefined);
  }

  /** Simulates an RST from the peer. */
  reset(): void {
    this.fail(Object.assign(new Error('reset'), { code: 'ECONNRESET' }));
  }

  fail(error: Error): void {
    if (this.destroyed) return;
    this.host.run(this.#incarnation, () => {
      if (this.destroyed) return;
      this.emit('error', error);
      this.#end();
    });
  }

  /** Called when the process exits. The peer sees a close only if the machine still has power. */
  vanish(): void {
    if (this.isGone || this.destroyed) return;
    this.isGone = true;
    this.#network.closed(this);
    if (this.host.hasPower) this.#sendInOrder(undefined);
  }

  #end(): void {
    this.destroyed = true;
    this.#network.closed(this);
    this.#network.clock.setTimer(0, () => this.host.run(this.#incarnation, () => this.emit('close')));
  }

  #sendMessage(bytes: Buffer): void {
    const { clock, links } = this.#network;
    const { ip } = this.host;
    const copies = links.isLost() ? 0 : links.isDuplicated() ? 2 : 1;
    for (let i = 0; i < copies; i++) {
      if (!links.weather.reordering) {
        this.#sendInOrder(bytes);
        continue;
      }
      clock.setTimer(links.delayMs(ip, this.remoteAddress), () => {
        if (!links.isCut(ip, this.remoteAddress)) this.far?.receive(bytes);
      });
    }
  }

  #sendInOrder(bytes: Buffer | undefined): void {
    const { clock, links } = this.#network;
    const delayMs = isMessage(bytes)
      ? links.delayMs(this.host.ip, this.remoteAddress)
      : links.reliableDelayMs(this.host.ip, this.remoteAddress);
    this.#outgoing.push({ bytes, atMs: clock.monotonicMs() + delayMs });
    this.writableLength += bytes?.length ?? 0;
    if (!this.#isSending) this.#sendNext();
  }

  #sendNext(): void {
    const next = this.#outgoing[0];
    this.#isSending = next !== undefined && this.far !== undefined;
    if (next === undefined || this.far === undefined) return;
    const { clock } = this.#network;
    clock.setTimer(Math.max(0, next.atMs - clock.monotonicMs()), () => this.#arrive());
  }

  #arrive(): void {
    const { clock, links } = this.#network;
    const isCut = links.isCut(this.host.ip, this.remoteAddress);
    if (isCut && !isMessage(this.#outgoing[0]?.bytes)) {
      if (this.far?.destroyed !== false) return;
      clock.setTimer(RETRANSMIT_MS, () => this.#arrive());
      return;
    }
    const next = this.#outgoing.shift();
    if (next === undefined) return;
    const wasFull = this.writableLength >= HIGH_WATER_BYTES;
    this.writableLength -= next.bytes?.length ?? 0;
    if (next.bytes === undefined) this.far?.hangUp();
    else if (!isCut) this.far?.receive(next.bytes);
    if (wasFull && this.writableLength < HIGH_WATER_BYTES)
      this.host.run(this.#incarnation, () => {
        if (!this.destroyed) this.emit('drain');
      });
    this.#sendNext();
  }

  receive(bytes: Buffer): void {
    this.host.run(this.#incarnation, () => {
      if (this.destroyed) return;
      if (this.far !== undefined) this.#network.onArrival?.(this.far.host, this.host, bytes);
      this.#arrived.push(bytes);
      this.#flow();
    });
  }

  hangUp(): void {
    this.host.run(this.#incarnation, () => {
      if (!this.destroyed) this.#end();
    });
  }

  #flow(): void {
    while (!this.destroyed && !this.#isPaused && this.listenerCount('data') > 0) {
      const bytes = this.#arrived.shift();
      if (bytes === undefined) return;
      this.emit('data', bytes);
    }
  }
}

function isMessage(bytes: Uint8Array | undefined): boolean {
  return bytes?.[4] === KIND.message;
}
