/**
 * Thousands of SWIM cores on a simulated clock and a lossy network.
 *
 * Members exchange encoded messages without the envelope. Compression and encryption run on a sample of packets, to
 * find their size on the wire. State exchanges are instant and reliable.
 */

import { lanTags } from '../../node/agent/gossip-tags.ts';
import { DEFAULT_CONFIG } from '../../node/config/testing/default-config.ts';
import { decodeMessage, encodePushPull, OWN_VERSIONS } from '../../node/gossip/codec/messages.ts';
import { sealPacket } from '../../node/gossip/codec/packet.ts';
import { coordinatePayload, encodeTags, serfState } from '../../node/gossip/codec/serf-messages.ts';
import { sealStream } from '../../node/gossip/codec/stream.ts';
import { Keyring } from '../../node/gossip/keyring.ts';
import { packetBytesOf } from '../../node/gossip/pool-driver.ts';
import type { NodeSnapshot, SwimDelegate, SwimEffect, SwimInput } from '../../node/gossip/swim/context.ts';
import { NodeTable } from '../../node/gossip/swim/node-table.ts';
import { Swim } from '../../node/gossip/swim/swim.ts';
import { LAN_TIMERS } from '../../node/gossip/types.ts';
import { randomInt, randomUuid } from '../../shared/env.ts';
import { formatIp } from '../../shared/formats/ip.ts';
import { SeededRandom, SimulatedClock } from '../../shared/testing/simulated-env.ts';

const PORT = 8301;
const MEAN_DELAY_MS = 1;
/** With an integer, V8 would convert every table row when the first one gets a fractional time. */
const FRACTIONAL_MS = 0.5;
const SEAL_ONE_IN = 16;
const UDP_IP_HEADER_BYTES = 28;
/** Two to connect, the ping and the ack. A retransmission would come after the probe's deadline. */
const TCP_PING_SEGMENTS = 4;

export interface Member {
  readonly self: NodeSnapshot;
  readonly swim: Swim;
  isRunning: boolean;
  timerDueMs: number;
}

/** An effect that changes a member's view of the pool, or a log line. */
export type Observer = (member: Member, effect: SwimEffect) => void;

/** Invariant: a running member has a timer at `timerDueMs`, which is not after its core's next deadline. */
export class GossipNetwork {
  readonly clock = new SimulatedClock();
  /** The share of packets that are lost. */
  loss = 0;
  udpBytes = 0;
  /** The size of one side of a state exchange in the initial pool. */
  readonly stateBytes: number;
  readonly #random: SeededRandom;
  readonly #observe: Observer;
  readonly #byHost = new Map<string, Member>();
  readonly #security;
  readonly #delegate: SwimDelegate;

  /** Starts a pool in which every member already knows every other. */
  constructor(size: number, seed: number, observe: Observer) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#observe = observe;
    const keyring = new Keyring([random.bytes(32)]);
    this.#security = { keyring, verifyIncoming: true, verifyOutgoing: true };
    const [Adjustment = 0, estimate = 0, Height = 0, ...Vec] = Array.from({ length: 11 }, () =>
      random.next(),
    );
    const coordinate = coordinatePayload.encode({ Adjustment, Error: estimate, Height, Vec });
    this.#delegate = {
      takeBroadcasts: () => [],
      hasBroadcasts: () => false,
      ackPayload: () => coordinate,
      refusal: () => undefined,
      idOf: () => undefined,
    };
    const identities = Array.from({ length: size }, (_, n) => this.#identity(n));
    for (const self of identities) this.#start(self, identities);
    this.stateBytes = this.#sealedStateBytes(identities);
  }

  get running(): Member[] {
    return [...this.#byHost.values()].filter(({ isRunning }) => isRunning);
  }

  isRunning(host: string): boolean {
    return this.#byHost.get(host)?.isRunning === true;
  }

  randomMember(): Member {
    const { running } = this;
    const member = running[randomInt(this.#random, running.length)];
    if (member === undefined) throw new Error('the pool is empty');
    return member;
  }

  /** Starts a member that knows no other. */
  add(): Member {
    return this.#start(this.#identity(this.#byHost.size), []);
  }

  exchangeState(one: Member, other: Member): void {
    if (!other.isRunning) return;
    const [request, response] = [one.swim.table(), other.swim.table()];
    this.#step(other, { kind: 'merge', nodes: request });
    this.#step(one, { kind: 'merge', nodes: response });
  }

  #identity(n: number): NodeSnapshot {
    const address = Uint8Array.of(10, n >> 16, n >> 8, n);
    const host = formatIp(address);
    const meta = encodeTags({
      ...lanTags(DEFAULT_CONFIG, randomUuid(this.#random)),
      pc_http: `${host}:8500`,
    });
    const name = `host-${n}.example.com`;
    return { name, address, host, port: PORT, meta, versions: OWN_VERSIONS, state: 'alive', incarnation: 1 };
  }

  /** The tables share their byte arrays, which a core replaces but never modifies. */
  #start(self: NodeSnapshot, known: readonly NodeSnapshot[]): Member {
    const nodes = new NodeTable(this.#random);
    for (const { name, address, host, port, meta, versions, incarnation, state } of known)
      nodes.add({
        name,
        address,
        host,
        port,
        meta,
        versions,
        incarnation,
        state,
        changedAtMs: FRACTIONAL_MS,
        suspicion: undefined,
      });
    const { name: nodeName, address, meta } = self;
    const packetBytes = packetBytesOf(this.#security.keyring);
    const config = { nodeName, address, port: PORT, bindPort: PORT, meta, timers: LAN_TIMERS, packetBytes };
    const swim = new Swim(config, this.#random, this.#delegate, nodes);
    const member = { self, swim, isRunning: true, timerDueMs: Number.POSITIVE_INFINITY };
    this.#byHost.set(self.host, member);
    this.#step(member, { kind: 'start' });
    return member;
  }

  #sealedStateBytes(nodes: readonly NodeSnapshot[]): number {
    const userState = serfState.encode({
      lTime: BigInt(nodes.length),
      statusLTimes: new Map(nodes.map(({ name }, n) => [name, BigInt(n)])),
      leftMembers: [],
      eventLTime: 1n,
      events: [],
      queryLTime: 1n,
    });
    return sealStream(encodePushPull({ isJoin: false, nodes, userState }), this.#security, this.#nonce)
      .length;
  }

  readonly #nonce = (): Uint8Array => this.#random.bytes(12);

  #step(member: Member, input: SwimInput): void {
    if (!member.isRunning) return;
    const nowMs = this.clock.monotonicMs();
    for (const effect of member.swim.step(input, nowMs)) this.#execute(member, effect);
    const dueMs = member.swim.nextDueMs ?? Number.POSITIVE_INFINITY;
    if (dueMs >= member.timerDueMs) return;
    member.timerDueMs = dueMs;
    this.clock.setTimer(dueMs - nowMs, () => {
      if (member.timerDueMs !== dueMs) return;
      member.timerDueMs = Number.POSITIVE_INFINITY;
      this.#step(member, { kind: 'tick' });
    });
  }

  #execute(member: Member, effect: SwimEffect): void {
    if (effect.kind === 'send') this.#send(member, effect);
    else if (effect.kind === 'tcp-ping') {
      const isReached = this.isRunning(effect.host) && this.#delivers(TCP_PING_SEGMENTS);
      const result = { kind: 'tcp-ping-result', seqNo: effect.seqNo, isReached } as const;
      this.clock.setTimer(TCP_PING_SEGMENTS * MEAN_DELAY_MS, () => this.#step(member, result));
    } else if (effect.kind === 'push-pull') {
      const peer = this.#byHost.get(effect.host);
      if (peer !== undefined) this.clock.setTimer(0, () => this.exchangeState(member, peer));
    } else this.#observe(member, effect);
  }

  #send(from: Member, { host, messages, withCrc }: Extract<SwimEffect, { kind: 'send' }>): void {
    if (randomInt(this.#random, SEAL_ONE_IN) === 0) {
      const { length } = sealPacket(messages, withCrc, this.#security, this.#nonce);
      this.udpBytes += SEAL_ONE_IN * (length + UDP_IP_HEADER_BYTES);
    }
    const to = this.#byHost.get(host);
    if (to === undefined || !this.#delivers(1)) return;
    this.clock.setTimer(MEAN_DELAY_MS * (0.5 + this.#random.next()), () => {
      for (const bytes of messages) {
        const message = decodeMessage(bytes);
        if (message === undefined) throw new Error('a member sent a malformed message');
        this.#step(to, { kind: 'message', message, host: from.self.host, port: PORT });
      }
    });
  }

  #delivers(packets: number): boolean {
    return this.#random.next() < (1 - this.loss) ** packets;
  }
}
