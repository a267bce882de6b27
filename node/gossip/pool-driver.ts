/** Drives a pool's SWIM and Serf cores: feeds them packets and timers, and executes their effects. */

import { distanceSeconds } from '../../shared/catalog/distance.ts';
import type { Env, Timer } from '../../shared/env.ts';
import type { Logger } from '../../shared/log.ts';
import { COMPOUND_PART_BYTES } from './codec/compound.ts';
import { ENCRYPTION_OVERHEAD } from './codec/encryption.ts';
import { type Alive, decodeMessage, MessageType } from './codec/messages.ts';
import { openPacket, type PacketSecurity, sealPacket } from './codec/packet.ts';
import { decodeTags } from './codec/serf-messages.ts';
import type { GossipSamples } from './gossip-metrics.ts';
import type { Keyring } from './keyring.ts';
import type { RememberedMember, SerfEffect, SerfInput } from './serf/context.ts';
import { claimedMember } from './serf/member-table.ts';
import { Serf } from './serf/serf.ts';
import type { SnapshotClocks } from './serf/snapshot-lines.ts';
import type { SwimEffect, SwimInput } from './swim/context.ts';
import { asUserMessage } from './swim/packet-fill.ts';
import { Swim } from './swim/swim.ts';
import type { Endpoint, GossipTransport } from './transport.ts';
import type { GossipConfig, GossipEvent } from './types.ts';

/** Maximum datagram size before checksum and encryption. */
const PACKET_BYTES = 1400;
/** A timer this late indicates a process pause. Queued packets are then processed before timeouts. */
const LATE_MS = 50;
const NONCE_BYTES = 12;

export interface DriverHooks {
  onEvent(event: GossipEvent): void;
  onQuerySeen(lTime: bigint): void;
  onMemberClockAdvanced(): void;
  saveKeyring(keys: readonly Uint8Array[]): void;
  tcpPing(effect: Extract<SwimEffect, { kind: 'tcp-ping' }>): void;
  pushPull(effect: Extract<SwimEffect, { kind: 'push-pull' }>): void;
  reconnect(effect: Extract<SerfEffect, { kind: 'reconnect' }>): void;
}

export interface DriverSetup {
  readonly config: GossipConfig;
  /** The advertised address in bytes and the ports as bound. */
  readonly address: Uint8Array;
  readonly port: number;
  readonly bindPort: number;
  readonly meta: Uint8Array;
  readonly keyring: Keyring;
  readonly clocks: SnapshotClocks;
  readonly remembered?: readonly RememberedMember[] | undefined;
  readonly env: Env;
  readonly log: Logger;
  readonly transport: GossipTransport;
  readonly hooks: DriverHooks;
  readonly samples?: GossipSamples | undefined;
}

/** A one-shot completion callback. Only queries pass responses to it. */
type Waiter = (responses: ReadonlyMap<string, Uint8Array>) => void;

const NO_RESPONSES: ReadonlyMap<string, Uint8Array> = new Map();

/** Invariant: while running, `#timer` fires no later than the earlier `nextDueMs` of both cores. */
export class PoolDriver {
  readonly swim: Swim;
  readonly serf: Serf;
  readonly security: PacketSecurity;
  readonly #setup: DriverSetup;
  readonly #waiters = new Map<string, Waiter>();
  readonly #swimLog: Logger;
  readonly #serfLog: Logger;
  #token = 0;
  #timer: Timer | undefined;
  #timerDueMs = Number.POSITIVE_INFINITY;
  #isRunning = false;

  constructor(setup: DriverSetup) {
    const { config, address, port, bindPort, meta, keyring, clocks, remembered, env, log } = setup;
    const { nodeName, timers, encryptVerifyIncoming, encryptVerifyOutgoing } = config;
    this.#setup = setup;
    this.#swimLog = log.named('memberlist').named(config.pool);
    this.#serfLog = log.named('serf').named(config.pool);
    this.security = { keyring, verifyIncoming: encryptVerifyIncoming, verifyOutgoing: encryptVerifyOutgoing };
    this.serf = new Serf({ nodeName, address, port, timers, keyring, clocks, remembered }, env.random);
    const packetBytes = packetBytesOf(keyring);
    this.swim = new Swim({ nodeName, address, port, bindPort, meta, timers, packetBytes }, env.random, {
      takeBroadcasts: (overhead, limit) => {
        const messages = this.serf.takeBroadcasts(overhead, limit);
        for (const { length } of messages) setup.samples?.sent.add(length);
        return messages;
      },
      hasBroadcasts: () => this.serf.hasBroadcasts(),
      ackPayload: () => this.serf.ackPayload(),
      refusal: (alive) => this.#refusal(alive),
      idOf: (meta) => decodeTags(meta).id || undefined,
    });
  }

  start(): void {
    this.#isRunning = true;
    this.feedSwim({ kind: 'start' });
    this.feedSerf({ kind: 'start' });
  }

  /** Stops processing and resolves all pending waiters. */
  stop(): void {
    this.#isRunning = false;
    this.#timer?.cancel();
    for (const waiter of this.#waiters.values()) waiter(NO_RESPONSES);
    this.#waiters.clear();
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  nonce = (): Uint8Array => this.#setup.env.random.bytes(NONCE_BYTES);

  feedSwim(input: SwimInput): void {
    if (!this.#isRunning) return;
    const { env, samples } = this.#setup;
    const [startMs, rounds] = [env.clock.monotonicMs(), this.swim.counts.gossipRounds];
    for (const effect of this.swim.step(input, startMs)) this.#onSwimEffect(effect);
    if (this.swim.counts.gossipRounds > rounds) samples?.gossip.add(env.clock.monotonicMs() - startMs);
    this.#schedule();
  }

  feedSerf(input: SerfInput): void {
    if (!this.#isRunning) return;
    const { memberClock } = this.serf;
    const effects = this.serf.step(input, this.#setup.env.clock.monotonicMs());
    for (const effect of effects) this.#onSerfEffect(effect);
    if (this.serf.memberClock !== memberClock) this.#setup.hooks.onMemberClockAdvanced();
    this.#schedule();
  }

  onPacket(packet: Uint8Array, from: Endpoint): void {
    if (!this.#isRunning || packet.length === 0) return;
    openPacket(
      packet,
      this.security,
      (message) => this.#onMessage(message, from),
      (problem) => this.#swimLog.warn(`memberlist: ${problem} from=${from.host}:${from.port}`),
    );
  }

  /** Returns a unique ID for a pending request. */
  nextToken(): number {
    this.#token += 1;
    return this.#token;
  }

  /** Resolves when the operation `key` completes, or with no responses after `timeoutMs`. */
  waitFor(key: string, timeoutMs: number): Promise<ReadonlyMap<string, Uint8Array>> {
    return new Promise((resolve) => {
      const timer = this.#setup.env.clock.setTimer(timeoutMs, () => this.#fulfil(key, NO_RESPONSES));
      this.#waiters.set(key, (responses) => {
        timer.cancel();
        resolve(responses);
      });
    });
  }

  #fulfil(key: string, responses: ReadonlyMap<string, Uint8Array>): void {
    const waiter = this.#waiters.get(key);
    this.#waiters.delete(key);
    waiter?.(responses);
  }

  #onMessage(message: Uint8Array, from: Endpoint): void {
    if (message[0] === MessageType.user) {
      this.#setup.samples?.received.add(message.length - 1);
      this.feedSerf({ kind: 'user-message', bytes: message.subarray(1) });
      return;
    }
    const decoded = decodeMessage(message);
    if (decoded === undefined) {
      const type = message[0] ?? 'none';
      this.#swimLog.warn(
        `memberlist: msg type (${type}) not supported or malformed from=${from.host}:${from.port}`,
      );
      return;
    }
    const isAllowed = decoded.type !== 'alive' || this.#setup.config.isAllowedAddress?.(from.host) !== false;
    if (isAllowed) this.feedSwim({ kind: 'message', message: decoded, host: from.host, port: from.port });
    else this.#swimLog.debug(`memberlist: Blocked alive message: ${from.host} is not allowed`);
  }

  #onSwimEffect(effect: SwimEffect): void {
    const { hooks } = this.#setup;
    switch (effect.kind) {
      case 'send':
        this.#send(effect.messages, effect.withCrc, effect);
        return;
      case 'tcp-ping':
        hooks.tcpPing(effect);
        return;
      case 'push-pull':
        hooks.pushPull(effect);
        return;
      case 'joined':
      case 'updated':
      case 'gone':
      case 'conflict':
        this.feedSerf(effect);
        return;
      case 'round-trip':
        this.#onRoundTrip(effect);
        return;
      case 'leave-announced':
        this.#fulfil(effect.kind, NO_RESPONSES);
        return;
      case 'log':
        this.#swimLog.write(effect.level, `memberlist: ${effect.message}`);
        return;
      default:
        effect satisfies never;
    }
  }

  #onRoundTrip(effect: Extract<SwimEffect, { kind: 'round-trip' }>): void {
    const { samples } = this.#setup;
    const before = samples && this.serf.coordinate();
    this.feedSerf(effect);
    samples?.probe.add(effect.elapsedMs);
    if (before !== undefined) samples?.adjustment.add(1000 * distanceSeconds(before, this.serf.coordinate()));
  }

  #onSerfEffect(effect: SerfEffect): void {
    const { hooks } = this.#setup;
    switch (effect.kind) {
      case 'event':
        hooks.onEvent(effect.event);
        return;
      case 'send-user':
        this.#send([asUserMessage(effect.payload)], false, effect);
        return;
      case 'reconnect':
        hooks.reconnect(effect);
        return;
      case 'leave-sent':
        this.#fulfil(effect.kind, NO_RESPONSES);
        return;
      case 'force-leave-sent':
        this.#fulfil(`force-leave ${effect.token}`, NO_RESPONSES);
        return;
      case 'query-done':
        this.#fulfil(`query ${effect.token}`, effect.responses);
        return;
      case 'query-seen':
        hooks.onQuerySeen(effect.lTime);
        return;
      case 'save-keyring':
        hooks.saveKeyring(effect.keys);
        return;
      case 'log':
        this.#serfLog.write(effect.level, `serf: ${effect.message}`);
        return;
      default:
        effect satisfies never;
    }
  }

  #send(messages: readonly Uint8Array[], withCrc: boolean, to: Endpoint): void {
    this.#setup.transport.sendPacket(sealPacket(messages, withCrc, this.security, this.nonce), to);
  }

  #refusal(alive: Alive): string | undefined {
    const { nodeName, isAllowedAddress, mergeCheck } = this.#setup.config;
    const member = claimedMember(alive.node, alive, 'none');
    const isAllowed = alive.node === nodeName || isAllowedAddress?.(member.address) !== false;
    if (!isAllowed) return `${member.address} is not allowed`;
    const holder = this.serf.holderOf(member.tags.id ?? '');
    return mergeCheck(
      holder === undefined || holder.name === member.name ? [member] : [holder, member],
      false,
    );
  }

  #schedule(): void {
    const dueMs = Math.min(this.swim.nextDueMs ?? Infinity, this.serf.nextDueMs ?? Infinity);
    if (this.#isRunning && dueMs !== Infinity && dueMs !== this.#timerDueMs) this.#setTimer(dueMs);
  }

  #setTimer(dueMs: number): void {
    const { clock } = this.#setup.env;
    this.#timer?.cancel();
    this.#timerDueMs = dueMs;
    this.#timer = clock.setTimer(Math.max(0, dueMs - clock.monotonicMs()), () => {
      const isLate = clock.monotonicMs() - dueMs > LATE_MS;
      // Another event loop turn delivers the packets buffered by the kernel, including acks.
      if (isLate) this.#timer = clock.setTimer(1, () => this.#tick());
      else this.#tick();
    });
  }

  #tick(): void {
    this.#timerDueMs = Number.POSITIVE_INFINITY;
    this.feedSwim({ kind: 'tick' });
    this.feedSerf({ kind: 'tick' });
  }
}

/** The bytes of messages that fit a datagram. */
export function packetBytesOf(keyring: Keyring): number {
  return PACKET_BYTES - (keyring.isEmpty ? 0 : ENCRYPTION_OVERHEAD) - COMPOUND_PART_BYTES;
}
