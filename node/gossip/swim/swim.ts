/**
 * The membership core: memberlist-compatible SWIM with Lifeguard, as a synchronous state machine with
 * injected time and randomness and no I/O.
 */

import { DeadlineQueue } from '../../../shared/collections/deadline-queue.ts';
import type { Random } from '../../../shared/env.ts';
import { ipText } from '../../../shared/formats/ip.ts';
import { COMPOUND_HEADER_BYTES, MAX_COMPOUND_PARTS } from '../codec/compound.ts';
import type { Dead, Ping, PushNodeState, SwimMessage, Versions } from '../codec/messages.ts';
import { BroadcastQueue } from './broadcast-queue.ts';
import {
  type Deadline,
  log,
  type NodeSnapshot,
  type SwimConfig,
  type SwimContext,
  type SwimDelegate,
  type SwimEffect,
  type SwimInput,
  snapshotOf,
} from './context.ts';
import { Awareness } from './lifeguard.ts';
import { NodeTable, type SwimNode } from './node-table.ts';
import { sendWithBroadcasts, takeBroadcasts } from './packet-fill.ts';
import { CRC_PROTOCOL, Prober } from './prober.ts';
import {
  announceSelf,
  endSuspicion,
  receiveAlive,
  receiveDead,
  receiveOwnLeave,
  receiveSuspect,
} from './rules.ts';

/**
 * The caller supplies non-decreasing time, executes the effects in order and sends `tick` at `nextDueMs`.
 *
 * Invariant: between steps, `#context.effects` is empty and every suspect node has a deadline queued.
 */
export class Swim {
  readonly #context: SwimContext;
  readonly #prober: Prober;
  /** The time of the last gossip round, while rounds are paused because no broadcast is queued. */
  #gossipPausedMs: number | undefined;

  /** @param nodes the members known from the start, which lets a simulation skip thousands of joins */
  constructor(config: SwimConfig, random: Random, delegate: SwimDelegate, nodes = new NodeTable(random)) {
    this.#context = {
      config,
      random,
      delegate,
      nodes,
      broadcasts: new BroadcastQueue(),
      awareness: new Awareness(),
      deadlines: new DeadlineQueue<Deadline>(),
      nowMs: 0,
      incarnation: 0,
      isLeaving: false,
      effects: [],
      counts: { alive: 0, suspect: 0, dead: 0, degradedProbes: 0, gossipRounds: 0 },
    };
    this.#prober = new Prober(this.#context);
  }

  /** When the next `tick` is wanted; undefined before `start`. */
  get nextDueMs(): number | undefined {
    const { deadlines, nowMs } = this.#context;
    // The delegate queues its broadcasts between steps.
    if (this.#gossipPausedMs !== undefined && this.#hasBroadcasts()) return nowMs;
    return deadlines.nextWantedMs(
      (deadline) =>
        (deadline.kind !== 'probe-timeout' && deadline.kind !== 'probe-end') ||
        this.#prober.isRunning(deadline.seqNo),
    );
  }

  get healthScore(): number {
    return this.#context.awareness.score;
  }

  /** All nodes known, dead and left ones included. */
  get size(): number {
    return this.#context.nodes.size;
  }

  sizeByState(): Record<NodeSnapshot['state'], number> {
    const sizes = { alive: 0, suspect: 0, dead: 0, left: 0 };
    for (const { state } of this.#context.nodes.all()) sizes[state] += 1;
    return sizes;
  }

  get counts(): Readonly<SwimContext['counts']> {
    return this.#context.counts;
  }

  get queuedBroadcasts(): number {
    return this.#context.broadcasts.length;
  }

  node(name: string): NodeSnapshot | undefined {
    const node = this.#context.nodes.get(name);
    return node && snapshotOf(node);
  }

  /** Whether the node is unresponsive and may soon be declared dead. */
  isSuspect(name: string): boolean {
    return this.#context.nodes.get(name)?.state === 'suspect';
  }

  /** The node table in push/pull format. */
  table(): PushNodeState[] {
    return Array.from(this.#context.nodes.all(), (node) => ({
      name: node.name,
      address: node.address,
      port: node.port,
      meta: node.meta,
      incarnation: node.incarnation,
      state: node.state,
      versions: node.versions,
    }));
  }

  /** Returns an error message if the remote table has incompatible protocol versions. */
  mergeConflict(remote: readonly PushNodeState[]): string | undefined {
    const alive = Array.from(this.#context.nodes.all()).filter((node) => node.state === 'alive');
    return versionConflict([...remote, ...alive]);
  }

  step(input: SwimInput, nowMs: number): SwimEffect[] {
    this.#context.nowMs = Math.max(nowMs, this.#context.nowMs);
    this.#take(input);
    this.#resumeGossip();
    return this.#context.effects.splice(0);
  }

  #take(input: SwimInput): void {
    switch (input.kind) {
      case 'start':
        this.#start();
        return;
      case 'tick':
        this.#tick();
        return;
      case 'message':
        this.#receive(input.message, input.host, input.port);
        return;
      case 'tcp-ping-result':
        this.#prober.onTcpResult(input.seqNo, input.isReached);
        return;
      case 'merge':
        for (const node of input.nodes) this.#merge(node);
        return;
      case 'set-meta':
        if (!this.#context.isLeaving) announceSelf(this.#context, input.meta);
        return;
      case 'leave':
        this.#leave();
        return;
      default:
        input satisfies never;
    }
  }

  #start(): void {
    const { config, deadlines, nowMs, random } = this.#context;
    const { probeIntervalMs, gossipIntervalMs, pushPullIntervalMs: baseMs } = config.timers;
    announceSelf(this.#context, config.meta);
    // Starting at random moments keeps the members of a pool from acting in lockstep.
    deadlines.set(nowMs + random.next() * probeIntervalMs, { kind: 'probe' });
    deadlines.set(nowMs + random.next() * gossipIntervalMs, { kind: 'gossip' });
    if (baseMs > 0) deadlines.set(nowMs + random.next() * baseMs, { kind: 'push-pull' });
  }

  #tick(): void {
    const { deadlines, nowMs } = this.#context;
    for (const { dueMs, item } of deadlines.takeDue(nowMs)) this.#onDeadline(item, dueMs);
  }

  #onDeadline(deadline: Deadline, dueMs: number): void {
    const { nodes } = this.#context;
    const { probeIntervalMs, gossipIntervalMs, pushPullIntervalMs: baseMs } = this.#context.config.timers;
    switch (deadline.kind) {
      case 'probe':
        this.#repeat(deadline, dueMs, probeIntervalMs);
        this.#prober.begin();
        return;
      case 'gossip':
        this.#gossip();
        this.#context.counts.gossipRounds++;
        if (this.#hasBroadcasts()) this.#repeat(deadline, dueMs, gossipIntervalMs);
        else this.#gossipPausedMs = dueMs;
        return;
      case 'push-pull':
        this.#repeat(deadline, dueMs, pushPullIntervalMs(baseMs, nodes.size));
        this.#pushPull();
        return;
      case 'probe-timeout':
        this.#prober.onTimeout(deadline.seqNo);
        return;
      case 'probe-end':
        this.#prober.onEnd(deadline.seqNo);
        return;
      case 'relay-end':
        this.#prober.onRelayEnd(deadline.seqNo);
        return;
      case 'suspicion':
        endSuspicion(this.#context, deadline.name);
        return;
      default:
        deadline satisfies never;
    }
  }

  /** Reschedules at a fixed rate, skipping intervals missed during a process pause. */
  #repeat(deadline: Deadline, dueMs: number, intervalMs: number): void {
    const { deadlines, nowMs } = this.#context;
    const nextMs = dueMs + intervalMs;
    deadlines.set(nextMs > nowMs ? nextMs : nowMs + intervalMs, deadline);
  }

  #hasBroadcasts(): boolean {
    return this.#context.broadcasts.length > 0 || this.#context.delegate.hasBroadcasts();
  }

  /** Keeps the member's random phase, so that a broadcast does not put the pool in lockstep. */
  #resumeGossip(): void {
    if (this.#gossipPausedMs === undefined || !this.#hasBroadcasts()) return;
    const { config, deadlines, nowMs } = this.#context;
    const intervalMs = Math.max(1, config.timers.gossipIntervalMs);
    deadlines.set(nowMs + intervalMs - ((nowMs - this.#gossipPausedMs) % intervalMs), { kind: 'gossip' });
    this.#gossipPausedMs = undefined;
  }

  #gossip(): void {
    const { config, effects, nodes, nowMs } = this.#context;
    const isWanted = (node: SwimNode): boolean => {
      if (node.name === config.nodeName || node.state === 'left') return false;
      return node.state !== 'dead' || nowMs - node.changedAtMs < config.timers.gossipToTheDeadMs;
    };
    for (const node of nodes.pick(config.timers.gossipNodes, isWanted)) {
      const room = config.packetBytes - COMPOUND_HEADER_BYTES;
      const messages = takeBroadcasts(this.#context, room).slice(0, MAX_COMPOUND_PARTS);
      if (messages.length === 0) return;
      const withCrc = node.versions[1] >= CRC_PROTOCOL;
      effects.push({ kind: 'send', host: node.host, port: node.port, messages, withCrc });
    }
  }

  #pushPull(): void {
    const [peer] = this.#pickAlive(1);
    if (peer === undefined) return;
    const { name, host, port } = peer;
    this.#context.effects.push({ kind: 'push-pull', name, host, port });
  }

  #receive(message: SwimMessage, host: string, port: number): void {
    switch (message.type) {
      case 'ping':
        this.#ackPing(message, host, port);
        return;
      case 'indirect-ping':
        this.#prober.relay(message, host, port);
        return;
      case 'ack':
        this.#prober.onAck(message);
        return;
      case 'nack':
        this.#prober.onNack(message.seqNo);
        return;
      case 'alive':
        receiveAlive(this.#context, message);
        return;
      case 'suspect':
        if (message.node === this.#context.config.nodeName && message.from === message.node)
          receiveOwnLeave(this.#context, message, host, port);
        else receiveSuspect(this.#context, message);
        return;
      case 'dead':
        receiveDead(this.#context, message);
        return;
      default:
        message satisfies never;
    }
  }

  #ackPing(ping: Ping, fromHost: string, fromPort: number): void {
    const { config, delegate } = this.#context;
    if (ping.node !== '' && ping.node !== config.nodeName) {
      log(this.#context, 'WARN', `Got ping for unexpected node '${ping.node}' from=${fromHost}:${fromPort}`);
      return;
    }
    const isSourceGiven = ping.sourcePort !== 0 && ping.sourceAddress.length > 0;
    const host = isSourceGiven ? (ipText(ping.sourceAddress) ?? fromHost) : fromHost;
    const port = isSourceGiven ? ping.sourcePort : fromPort;
    const ack = { type: 'ack', seqNo: ping.seqNo, payload: delegate.ackPayload() } as const;
    sendWithBroadcasts(this.#context, host, port, ack);
  }

  /** A peer's "dead" is only taken as a suspicion, so that the node can still refute. */
  #merge(remote: PushNodeState): void {
    const { name: node, incarnation } = remote;
    switch (remote.state) {
      case 'alive': {
        const { address, port, meta, versions } = remote;
        receiveAlive(this.#context, { type: 'alive', incarnation, node, address, port, meta, versions });
        return;
      }
      case 'left':
        receiveDead(this.#context, { type: 'dead', incarnation, node, from: node });
        return;
      case 'dead':
      case 'suspect':
        receiveSuspect(this.#context, {
          type: 'suspect',
          incarnation,
          node,
          from: this.#context.config.nodeName,
        });
        return;
      default:
        remote.state satisfies never;
    }
  }

  #leave(): void {
    const { config, effects, nodes } = this.#context;
    if (this.#context.isLeaving) return;
    this.#context.isLeaving = true;
    const self = nodes.get(config.nodeName);
    const hasLivePeers = Array.from(nodes.all()).some((node) => this.#isAlivePeer(node));
    const announced = () => effects.push({ kind: 'leave-announced' });
    if (self !== undefined) {
      const { name, incarnation } = self;
      const dead: Dead = { type: 'dead', incarnation, node: name, from: name };
      receiveDead(this.#context, dead, hasLivePeers ? announced : undefined);
    }
    if (!hasLivePeers) announced();
  }

  #pickAlive(count: number): SwimNode[] {
    return this.#context.nodes.pick(count, (node) => this.#isAlivePeer(node));
  }

  #isAlivePeer(node: SwimNode): boolean {
    return node.state === 'alive' && node.name !== this.#context.config.nodeName;
  }
}

const PUSH_PULL_SCALE_THRESHOLD = 32;

/** The push/pull interval: `baseMs` up to 32 nodes, plus `baseMs` for each further doubling, rounded up. */
export function pushPullIntervalMs(baseMs: number, nodes: number): number {
  if (nodes <= PUSH_PULL_SCALE_THRESHOLD) return baseMs;
  return baseMs * (Math.ceil(Math.log2(nodes) - Math.log2(PUSH_PULL_SCALE_THRESHOLD)) + 1);
}

type Versioned = Pick<PushNodeState, 'name' | 'state' | 'versions'>;
/** The default for a sender that omitted its versions. */
const NO_VERSIONS: Versions = [0, 0, 0, 0, 0, 0];

/** Returns an error message unless the protocol version ranges of all nodes overlap. */
export function versionConflict(nodes: readonly Versioned[]): string | undefined {
  let protocolLow = 0;
  let protocolHigh = 255;
  let delegateLow = 0;
  let delegateHigh = 255;
  for (const node of nodes) {
    if (node.state !== 'alive' || node.versions === undefined) continue;
    const [min, max, , delegateMin, delegateMax] = node.versions;
    protocolLow = Math.max(protocolLow, min);
    protocolHigh = Math.min(protocolHigh, max);
    delegateLow = Math.max(delegateLow, delegateMin);
    delegateHigh = Math.min(delegateHigh, delegateMax);
  }
  for (const node of nodes) {
    const [, , current, , , delegateCurrent] = node.versions ?? NO_VERSIONS;
    if (current < protocolLow || current > protocolHigh)
      return `Node '${node.name}' protocol version (${current}) is incompatible: [${protocolLow}, ${protocolHigh}]`;
    if (delegateCurrent < delegateLow || delegateCurrent > delegateHigh)
      return `Node '${node.name}' delegate protocol version (${delegateCurrent}) is incompatible: [${delegateLow}, ${delegateHigh}]`;
  }
  return undefined;
}
