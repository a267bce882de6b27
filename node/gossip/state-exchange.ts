/** A pool's TCP traffic: push/pull state exchanges and fallback pings, inbound and outbound. */

import type { Clock, Env } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { Logger } from '../../shared/log.ts';
import {
  decodeMessage,
  decodePushPull,
  encodeMessage,
  encodePushPull,
  errorMessage,
  MessageType,
  type PushPull,
  userMessageHeader,
} from './codec/messages.ts';
import { MsgpackReader, tryDecode } from './codec/msgpack-reader.ts';
import { openStream, StreamAssembler, sealStream } from './codec/stream.ts';
import type { GossipSamples } from './gossip-metrics.ts';
import type { PoolDriver } from './pool-driver.ts';
import { claimedMember } from './serf/member-table.ts';
import type { SwimEffect } from './swim/context.ts';
import type { Endpoint, GossipStream, GossipTransport } from './transport.ts';
import type { GossipConfig, GossipMember } from './types.ts';

/** Maximum concurrent inbound streams. Further ones are closed immediately. */
const MAX_INBOUND = 128;

const STATUS_OF = { alive: 'alive', suspect: 'alive', dead: 'failed', left: 'left' } as const;

export interface ExchangeOptions {
  readonly isJoin: boolean;
  readonly ignoreOldEvents: boolean;
}

/** Invariant: `#inbound` counts the streams being served and is at most `MAX_INBOUND`. */
export class StateExchange {
  readonly #config: GossipConfig;
  readonly #driver: PoolDriver;
  readonly #transport: GossipTransport;
  readonly #env: Env;
  readonly #log: Logger;
  readonly #samples: GossipSamples | undefined;
  #inbound = 0;

  constructor(
    driver: PoolDriver,
    setup: {
      config: GossipConfig;
      env: Env;
      log: Logger;
      transport: GossipTransport;
      samples?: GossipSamples | undefined;
    },
  ) {
    this.#driver = driver;
    this.#config = setup.config;
    this.#transport = setup.transport;
    this.#env = setup.env;
    this.#samples = setup.samples;
    this.#log = setup.log.named('memberlist').named(setup.config.pool);
  }

  /**
   * Exchanges full state with a peer and merges the result.
   *
   * @throws Error if the peer is unreachable, times out, returns an error or fails the merge check
   */
  async pushPull(to: Endpoint, options: ExchangeOptions): Promise<void> {
    const request = this.#localState(options.isJoin);
    const message = await this.#request(to, request, this.#config.timers.tcpTimeoutMs);
    const remoteError = errorMessage.decode(message);
    if (remoteError !== undefined) throw new Error(`remote error: ${remoteError.text}`);
    const exchange = decodePushPull(message);
    if (exchange === undefined)
      throw new Error(`received invalid msgType (${message[0]}), expected pushPullMsg (6)`);
    const refusal = this.#merge(exchange, options.isJoin, options.ignoreOldEvents);
    if (refusal !== undefined) throw new Error(refusal);
  }

  /** Offers an empty state, and returns the peer's live members without merging them. @throws Error */
  async peek(to: Endpoint, timeoutMs: number): Promise<GossipMember[]> {
    const request = encodePushPull({ isJoin: false, nodes: [], userState: new Uint8Array(0) });
    const exchange = decodePushPull(await this.#request(to, request, timeoutMs));
    if (exchange === undefined) throw new Error('the peer sent no member list');
    return exchange.nodes
      .filter(({ state }) => state === 'alive' || state === 'suspect')
      .map((node) => claimedMember(node.name, node, 'alive'));
  }

  /** A ping over TCP, for when datagrams get lost. Feeds its outcome back to the failure detector. */
  async tcpPing(effect: Extract<SwimEffect, { kind: 'tcp-ping' }>): Promise<void> {
    let isReached = false;
    try {
      const response = decodeMessage(await this.#request(effect, effect.message, effect.timeoutMs));
      isReached = response?.type === 'ack' && response.seqNo === effect.seqNo;
    } catch (thrown) {
      this.#log.debug(`memberlist: Failed fallback ping: ${messageOf(thrown)}`);
    }
    this.#driver.feedSwim({ kind: 'tcp-ping-result', seqNo: effect.seqNo, isReached });
  }

  /** Serves one inbound stream. Never rejects, even on malformed input. */
  async serve(stream: GossipStream): Promise<void> {
    if (this.#inbound >= MAX_INBOUND) {
      this.#log.error('memberlist: Too many pending push/pull requests');
      stream.destroy();
      return;
    }
    this.#inbound += 1;
    const from = `from=${joinHostPort(stream.remote.host, stream.remote.port)}`;
    const sealed = await this.#received(stream, from);
    this.#inbound -= 1;
    if (sealed === undefined) {
      stream.destroy();
      return;
    }
    const opened = openStream(sealed, this.#driver.security);
    if (opened.kind === 'message') this.#respond(stream, opened.message, from);
    else {
      this.#log.error(`memberlist: failed to receive: ${opened.problem} ${from}`);
      stream.write(this.#sealed(errorMessage.encode({ text: opened.problem })));
    }
    this.#close(stream);
  }

  async #received(stream: GossipStream, from: string): Promise<Uint8Array | undefined> {
    try {
      return await receiveSealed(stream, this.#env.clock, this.#config.timers.tcpTimeoutMs);
    } catch (thrown) {
      // A peer that connects and goes away again, such as a health check, is not worth a warning.
      this.#log.debug(`memberlist: failed to receive: ${messageOf(thrown)} ${from}`);
      return undefined;
    }
  }

  #respond(stream: GossipStream, message: Uint8Array, from: string): void {
    switch (message[0]) {
      case MessageType.ping:
        this.#respondToPing(stream, message, from);
        return;
      case MessageType.pushPull:
        this.#respondToPushPull(stream, message, from);
        return;
      case MessageType.user:
        this.#takeUserMessage(message, from);
        return;
      default:
        this.#log.error(`memberlist: Received invalid msgType (${message[0] ?? 'none'}) ${from}`);
    }
  }

  #respondToPing(stream: GossipStream, message: Uint8Array, from: string): void {
    const ping = decodeMessage(message);
    if (ping?.type !== 'ping') {
      this.#log.error(`memberlist: Failed to decode ping ${from}`);
      return;
    }
    if (ping.node !== '' && ping.node !== this.#config.nodeName) {
      this.#log.warn(`memberlist: Got ping for unexpected node ${ping.node} ${from}`);
      return;
    }
    const ack = { type: 'ack', seqNo: ping.seqNo, payload: new Uint8Array(0) } as const;
    stream.write(this.#sealed(encodeMessage(ack)));
  }

  #respondToPushPull(stream: GossipStream, message: Uint8Array, from: string): void {
    const exchange = decodePushPull(message);
    if (exchange === undefined) {
      this.#log.error(`memberlist: Failed to read remote state: malformed ${from}`);
      return;
    }
    // As in memberlist, the local state is sent before merging, so the peer never sees a local merge error.
    stream.write(this.#sealed(this.#localState(exchange.isJoin)));
    const refusal = this.#merge(exchange, exchange.isJoin, false);
    if (refusal !== undefined) this.#log.error(`memberlist: Failed push/pull merge: ${refusal} ${from}`);
  }

  #takeUserMessage(message: Uint8Array, from: string): void {
    const payload = tryDecode(() => {
      const reader = new MsgpackReader(message, 1);
      return reader.verbatim(userMessageHeader.read(reader).length);
    });
    if (payload === undefined) this.#log.error(`memberlist: Failed to receive user message ${from}`);
    else if (payload.length > 0) this.#driver.feedSerf({ kind: 'user-message', bytes: payload });
  }

  /** @returns the reason if the merge is rejected, otherwise undefined */
  #merge(exchange: PushPull, isJoin: boolean, ignoreOldEvents: boolean): string | undefined {
    const { nodes, userState } = exchange;
    const conflict = this.#driver.swim.mergeConflict(nodes);
    if (conflict !== undefined) return conflict;
    if (isJoin) {
      const members = nodes.map((node) => claimedMember(node.name, node, STATUS_OF[node.state]));
      const refusal = this.#config.mergeCheck(members, true);
      if (refusal !== undefined) return refusal;
    }
    this.#driver.feedSwim({ kind: 'merge', nodes });
    if (userState.length > 0)
      this.#driver.feedSerf({ kind: 'merge', bytes: userState, isJoin, ignoreOldEvents });
    return undefined;
  }

  #localState(isJoin: boolean): Uint8Array {
    const { swim, serf } = this.#driver;
    const state = encodePushPull({ isJoin, nodes: swim.table(), userState: serf.localState() });
    this.#samples?.stateSize.set(state.length);
    return state;
  }

  /**
   * Sends one request and returns the response.
   *
   * @throws Error on failure or timeout
   */
  async #request(to: Endpoint, message: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    const { clock } = this.#env;
    const startedAtMs = clock.monotonicMs();
    const stream = await this.#transport.connect(to, timeoutMs);
    try {
      const leftMs = Math.max(0, timeoutMs - (clock.monotonicMs() - startedAtMs));
      const response = receiveSealed(stream, clock, leftMs);
      stream.write(this.#sealed(message));
      const opened = openStream(await response, this.#driver.security);
      if (opened.kind === 'refused') throw new Error(opened.problem);
      return opened.message;
    } finally {
      stream.destroy();
    }
  }

  /** Flushes the response, with a timeout in case the peer never reads it. */
  #close(stream: GossipStream): void {
    stream.end();
    this.#env.clock.setTimer(this.#config.timers.tcpTimeoutMs, () => stream.destroy());
  }

  #sealed(message: Uint8Array): Uint8Array {
    return sealStream(message, this.#driver.security, this.#driver.nonce);
  }
}

/**
 * Reads the next complete message, still sealed. The stream stays open.
 *
 * @throws Error if the peer closes first, sends malformed data or exceeds `timeoutMs`
 */
function receiveSealed(stream: GossipStream, clock: Clock, timeoutMs: number): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const assembler = new StreamAssembler();
    let isSettled = false;
    const settle = (act: () => void) => {
      if (isSettled) return;
      isSettled = true;
      timer.cancel();
      act();
    };
    const timer = clock.setTimer(timeoutMs, () => settle(() => reject(new Error('i/o timeout'))));
    stream.listen(
      (chunk) => {
        if (isSettled) return;
        const result = assembler.push(chunk);
        if (result?.kind === 'message') settle(() => resolve(result.message));
        if (result?.kind === 'refused') settle(() => reject(new Error(result.problem)));
      },
      (error) => settle(() => reject(error ?? new Error('EOF'))),
    );
  });
}
