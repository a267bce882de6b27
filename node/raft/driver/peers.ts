/** Manages peer connections: outbound links opened on demand, and inbound streams by announced server ID. */

import type { Env } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { decodeMessages, encodeMessages, type WireMessage } from '../transport/codec.ts';
import type { InboundPeer, NodeId, PeerLink, PeerNetwork, PeerReceiver, RaftPeer } from '../types.ts';
import { duplicateIdText } from './errors.ts';

export interface PeersOptions {
  readonly id: NodeId;
  readonly address: string;
  readonly network: PeerNetwork;
  readonly env: Env;
  readonly log: Logger;
  /** Looks up a peer in the current configuration. */
  readonly peerById: (id: NodeId) => RaftPeer | undefined;
  /** A peer counts as live for this long after its last message, unless its stream closes. */
  readonly liveMs: number;
  readonly onDecoded?: (elapsedMs: number) => void;
  readonly onMessage: (from: NodeId, message: WireMessage) => void;
  /** Called when the peer's inbound stream closes. */
  readonly onInboundClosed: (from: NodeId) => void;
  /** Called when messages to the peer may have been lost. */
  readonly onLost: (id: NodeId) => void;
}

/** Far above any real cluster size. Bounds the memory that unknown peers can occupy. */
const MAX_INBOUND_PEERS = 1024;
/** Reconnect delay. Messages sent during it are dropped, since they would be stale by the next attempt. */
const RETRY_MS = 50;

export class Peers {
  readonly #options: PeersOptions;
  /** The value is undefined during the reconnect delay. */
  readonly #links = new Map<NodeId, PeerLink | undefined>();
  /** Each peer's latest inbound stream, retained after it closes for the address that it advertised. */
  readonly #inbound = new Map<NodeId, InboundPeer>();
  /** When each open inbound stream last delivered a message. */
  readonly #heardAtMs = new Map<NodeId, number>();
  #isClosed = false;

  constructor(options: PeersOptions) {
    this.#options = options;
    const { address, id, network } = options;
    network.join({ from: id, address }, (inbound) => this.#accept(inbound));
  }

  /** Sends batches, silently dropping those for unreachable peers. Identical batches are encoded once. */
  send(batches: Iterable<readonly [NodeId, readonly WireMessage[]]>): void {
    let before: readonly WireMessage[] = [];
    let parts: readonly Uint8Array[] = [];
    for (const [to, messages] of batches) {
      if (parts.length === 0 || !isSameBatch(messages, before)) parts = encodeMessages(messages);
      before = messages;
      this.#send(to, parts);
    }
  }

  /** Opens the link to a peer, unless it exists or the reconnect delay is running. */
  open(id: NodeId): void {
    if (!this.#isClosed && !this.#links.has(id)) this.#connect(id);
  }

  /** The address that the peer advertised when it last connected. */
  addressOf(id: NodeId): string | undefined {
    return this.#inbound.get(id)?.address;
  }

  /** @returns why `address` cannot take over the ID: its server is live at the configured address */
  conflictOf({ address, id }: Pick<RaftPeer, 'address' | 'id'>): string | undefined {
    const { env, liveMs, peerById } = this.#options;
    const configured = peerById(id)?.address;
    const silentMs = env.clock.monotonicMs() - (this.#heardAtMs.get(id) ?? Number.NEGATIVE_INFINITY);
    if (configured === undefined || address === configured) return undefined;
    return this.addressOf(id) === configured && silentMs < liveMs
      ? duplicateIdText(id, configured, address)
      : undefined;
  }

  /** Closes the links that are no longer needed. */
  retain(isNeeded: (id: NodeId) => boolean | undefined): void {
    for (const [id, link] of this.#links) {
      if (isNeeded(id)) continue;
      this.#links.delete(id);
      link?.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    this.retain(() => false);
    for (const inbound of this.#inbound.values()) inbound.close();
  }

  #send(to: NodeId, parts: readonly Uint8Array[]): void {
    this.open(to);
    if (this.#links.get(to)?.send(...parts) === false) this.#options.onLost(to);
  }

  /** Prefers the advertised address to the configured one, because addresses can change across restarts. */
  #connect(id: NodeId): void {
    const { env, network, onLost, peerById } = this.#options;
    const known = peerById(id);
    const address = this.addressOf(id) ?? known?.address;
    if (address === undefined) return;
    const link = network.connect({ id, address, isVoter: known?.isVoter ?? false }, () => {
      if (this.#links.get(id) !== link) return;
      this.#links.set(id, undefined);
      env.clock.setTimer(RETRY_MS * (0.5 + env.random.next()), () => {
        if (this.#links.get(id) === undefined) this.#links.delete(id);
      });
      onLost(id);
    });
    this.#links.set(id, link);
  }

  #accept(inbound: InboundPeer): PeerReceiver {
    const { id } = inbound;
    const before = this.#inbound.get(id);
    if (this.#isClosed || (before === undefined && this.#inbound.size >= MAX_INBOUND_PEERS))
      throw new Error('not accepting more Raft peers');
    const conflict = this.conflictOf(inbound);
    if (conflict !== undefined) throw new Error(conflict);
    this.#inbound.set(id, inbound);
    before?.close();
    return {
      message: (bytes) => this.#receive(inbound, bytes),
      closed: () => {
        if (this.#isClosed || this.#inbound.get(id) !== inbound) return;
        this.#heardAtMs.delete(id);
        this.#options.onInboundClosed(id);
      },
    };
  }

  #receive(inbound: InboundPeer, bytes: Uint8Array): void {
    const { env, log, onDecoded, onMessage } = this.#options;
    try {
      const startMs = env.clock.monotonicMs();
      this.#heardAtMs.set(inbound.id, startMs);
      const messages = decodeMessages(bytes);
      onDecoded?.(env.clock.monotonicMs() - startMs);
      for (const message of messages) onMessage(inbound.id, message);
    } catch (error) {
      // The stream is unusable after a decoding error. Raft retransmits the lost messages.
      const text = error instanceof Error ? error.message : String(error);
      log.warn('failed to decode incoming command', { from: inbound.id, error: text });
      inbound.close();
    }
  }
}

/** Compares by identity: the core shares one message object among peers at the same log position. */
function isSameBatch(messages: readonly WireMessage[], others: readonly WireMessage[]): boolean {
  return messages.length === others.length && messages.every((message, i) => message === others[i]);
}
