/** The serf layer: member status, intents, user events, queries and coordinates on top of the membership core; a synchronous state machine. */

import { DeadlineQueue } from '../../../shared/collections/deadline-queue.ts';
import type { Random } from '../../../shared/env.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { ipText } from '../../../shared/formats/ip.ts';
import type { Coordinate } from '../../../shared/model/coordinate.ts';
import { OWN_VERSIONS } from '../codec/messages.ts';
import { coordinatePayload, decodeSerfMessage, serfState } from '../codec/serf-messages.ts';
import { retransmitLimit } from '../swim/broadcast-queue.ts';
import type { NodeSnapshot } from '../swim/context.ts';
import type { GossipMember } from '../types.ts';
import { SerfBroadcasts } from './broadcasts.ts';
import {
  erase,
  log,
  queueBroadcast,
  report,
  type SerfConfig,
  type SerfContext,
  type SerfDeadline,
  type SerfEffect,
  type SerfInput,
} from './context.ts';
import { Intents } from './intents.ts';
import { isExpired, MemberTable, publicMember, reconnectCandidate, type SerfMember } from './member-table.ts';
import { Queries } from './queries.ts';
import { UserEvents } from './user-events.ts';
import { CoordinateClient } from './vivaldi.ts';

export const USER_EVENT_SIZE_LIMIT = 512;
const REAP_INTERVAL_MS = 15_000;

/**
 * The caller supplies non-decreasing time and executes the effects in order.
 *
 * Invariant: `#context.effects` is empty between steps.
 */
export class Serf {
  readonly #context: SerfContext;
  readonly #intents: Intents;
  readonly #events: UserEvents;
  readonly #queries: Queries;
  /** Never dialled, because the data directory may be a copy. */
  readonly #remembered = new Set<SerfMember>();

  constructor(config: SerfConfig, random: Random) {
    this.#context = {
      config,
      random,
      members: new MemberTable(),
      coordinates: new CoordinateClient(random),
      broadcasts: new SerfBroadcasts(),
      deadlines: new DeadlineQueue(),
      state: 'alive',
      nowMs: 0,
      effects: [],
    };
    this.#intents = new Intents(this.#context);
    this.#events = new UserEvents(this.#context);
    this.#queries = new Queries(this.#context);
  }

  get nextDueMs(): number | undefined {
    return this.#context.deadlines.nextDueMs;
  }

  get state(): SerfContext['state'] {
    return this.#context.state;
  }

  get memberClock(): bigint {
    return this.#intents.clock.time;
  }

  get eventClock(): bigint {
    return this.#events.clock.time;
  }

  get queryClock(): bigint {
    return this.#queries.clock.time;
  }

  members(): readonly GossipMember[] {
    return this.#context.members.list();
  }

  member(name: string): GossipMember | undefined {
    const member = this.#context.members.get(name);
    return member && publicMember(member);
  }

  /** The live member with this node ID. */
  holderOf(id: string): GossipMember | undefined {
    const member = this.#context.members.holderOf(id);
    return member && publicMember(member);
  }

  coordinate(): Coordinate {
    return this.#context.coordinates.coordinate;
  }

  coordinateOf(name: string): Coordinate | undefined {
    return name === this.#context.config.nodeName ? this.coordinate() : this.#context.coordinates.of(name);
  }

  /** Queue lengths, clocks and counts, as `info` shows them. */
  stats(): Record<string, string> {
    const { broadcasts, coordinates, members } = this.#context;
    return {
      coordinate_resets: String(coordinates.resets),
      event_queue: String(broadcasts.length('event')),
      event_time: String(this.eventClock),
      failed: String(members.withStatus('failed').length),
      intent_queue: String(broadcasts.length('intent')),
      left: String(members.withStatus('left').length),
      member_time: String(this.memberClock),
      members: String(members.size),
      query_queue: String(broadcasts.length('query')),
      query_time: String(this.queryClock),
    };
  }

  hasBroadcasts(): boolean {
    return !this.#context.broadcasts.isEmpty;
  }

  /** Takes the next broadcasts: intents first, then queries, then events. */
  takeBroadcasts(overhead: number, limit: number): Uint8Array[] {
    const { broadcasts, config, members } = this.#context;
    return broadcasts.take(overhead, limit, retransmitLimit(config.timers.retransmitMult, members.size));
  }

  ackPayload(): Uint8Array {
    return coordinatePayload.encode(this.#context.coordinates.coordinate);
  }

  /** This layer's part of a push/pull. */
  localState(): Uint8Array {
    const members = [...this.#context.members.values()];
    return serfState.encode({
      lTime: this.memberClock,
      statusLTimes: new Map(members.map((member) => [member.name, advertisedLTime(member)])),
      leftMembers: members.filter((member) => member.status === 'left').map((member) => member.name),
      eventLTime: this.eventClock,
      events: this.#events.slots(),
      queryLTime: this.queryClock,
    });
  }

  step(input: SerfInput, nowMs: number): SerfEffect[] {
    this.#context.nowMs = Math.max(nowMs, this.#context.nowMs);
    this.#take(input);
    return this.#context.effects.splice(0);
  }

  #take(input: SerfInput): void {
    switch (input.kind) {
      case 'start':
        this.#start();
        return;
      case 'tick':
        this.#tick();
        return;
      case 'joined':
        this.#onJoined(input.node);
        return;
      case 'updated':
        this.#onUpdated(input.node);
        return;
      case 'gone':
        this.#onGone(input.node);
        return;
      case 'conflict':
        this.#onConflict(input.known, joinHostPort(input.host, input.port));
        return;
      case 'round-trip':
        this.#onRoundTrip(input.node.name, input.elapsedMs, input.payload);
        return;
      case 'user-message':
        this.#receive(input.bytes);
        return;
      case 'merge':
        this.#merge(input.bytes, input.isJoin && input.ignoreOldEvents);
        return;
      case 'announce-join':
        this.#intents.announceJoin();
        return;
      case 'leave':
        this.#leave();
        return;
      case 'left':
        this.#context.state = 'left';
        return;
      case 'force-leave':
        this.#intents.announceLeave(input.name, input.prune, () =>
          this.#context.effects.push({ kind: 'force-leave-sent', token: input.token }),
        );
        return;
      case 'fire-event':
        this.#events.fire(input.name, input.payload, input.coalesce);
        return;
      case 'query':
        this.#queries.start(input.name, input.payload, input.relayFactor, input.token);
        return;
      case 'keyring-saved':
        this.#queries.onKeyringSaved(input.error);
        return;
      default:
        input satisfies never;
    }
  }

  #start(): void {
    const { nowMs, config, deadlines } = this.#context;
    deadlines.set(nowMs + REAP_INTERVAL_MS, { kind: 'reap' });
    deadlines.set(nowMs + config.timers.reconnectIntervalMs, { kind: 'reconnect' });
    for (const { address: host, failedForMs, ...known } of config.remembered ?? []) {
      const member: SerfMember = {
        ...known,
        host,
        address: new Uint8Array(),
        versions: OWN_VERSIONS,
        status: 'failed',
        statusLTime: 0n,
        goneAtMs: nowMs - failedForMs,
      };
      if (member.name === config.nodeName || isExpired(member, config.timers, nowMs)) continue;
      this.#context.members.add(member);
      this.#remembered.add(member);
    }
  }

  #tick(): void {
    for (const { item } of this.#context.deadlines.takeDue(this.#context.nowMs)) this.#onDeadline(item);
  }

  #onDeadline(deadline: SerfDeadline): void {
    const { config, deadlines, nowMs } = this.#context;
    switch (deadline.kind) {
      case 'reap':
        deadlines.set(nowMs + REAP_INTERVAL_MS, deadline);
        this.#reap();
        this.#intents.repeatLeaves();
        return;
      case 'reconnect':
        deadlines.set(nowMs + config.timers.reconnectIntervalMs, deadline);
        this.#reconnect();
        return;
      case 'prune':
        this.#intents.onPruneDue(deadline.name, deadline.statusLTime);
        return;
      case 'query-end':
        this.#queries.finish(deadline.lTime);
        return;
      default:
        deadline satisfies never;
    }
  }

  #onJoined(node: NodeSnapshot): void {
    const { members } = this.#context;
    let member = members.get(node.name);
    if (member === undefined) {
      const intent = this.#intents.recent.get(node.name);
      member = {
        ...node,
        tags: {},
        status: intent?.type === 'leave' ? 'leaving' : 'alive',
        statusLTime: intent?.lTime ?? 0n,
        goneAtMs: 0,
      };
      members.add(member);
    } else member.status = 'alive';
    members.update(member, node);
    for (const each of this.#remembered) {
      if (each.tags.dc !== member.tags.dc) continue;
      this.#remembered.delete(each);
      if (each.name !== member.name) members.erase(each.name);
    }
    report(this.#context, 'member-join', `EventMemberJoin: ${member.name} ${member.host}`, member);
  }

  #onUpdated(node: NodeSnapshot): void {
    const member = this.#context.members.get(node.name);
    if (member === undefined) return;
    this.#context.members.update(member, node);
    report(this.#context, 'member-update', `EventMemberUpdate: ${member.name}`, member);
  }

  #onGone(node: NodeSnapshot): void {
    const member = this.#context.members.get(node.name);
    if (member === undefined || (member.status !== 'alive' && member.status !== 'leaving')) return;
    const isGraceful = member.status === 'leaving';
    member.status = isGraceful ? 'left' : 'failed';
    member.goneAtMs = this.#context.nowMs;
    this.#context.members.changed();
    if (isGraceful)
      report(this.#context, 'member-leave', `EventMemberLeave: ${member.name} ${member.host}`, member);
    else report(this.#context, 'member-failed', `EventMemberFailed: ${member.name} ${member.host}`, member);
  }

  #onConflict(known: NodeSnapshot, claimedAt: string): void {
    const isSelf = known.name === this.#context.config.nodeName;
    const text = isSelf
      ? `Node name conflicts with another node at ${claimedAt}. Names must be unique! (Resolution enabled: false)`
      : `Name conflict for '${known.name}' both ${joinHostPort(known.host, known.port)} and ${claimedAt} are claiming`;
    log(this.#context, isSelf ? 'ERROR' : 'WARN', text);
  }

  #onRoundTrip(name: string, elapsedMs: number, payload: Uint8Array): void {
    const coordinate = coordinatePayload.decode(payload);
    if (coordinate === undefined) return;
    this.#context.coordinates.update(name, coordinate, elapsedMs / 1000);
  }

  #receive(bytes: Uint8Array): void {
    const message = decodeSerfMessage(bytes);
    if (message === undefined) {
      log(this.#context, 'WARN', `Received message of unknown type or form: ${bytes[0] ?? 'empty'}`);
      return;
    }
    switch (message.type) {
      case 'join':
        if (this.#intents.receiveJoin(message)) queueBroadcast(this.#context, 'intent', bytes);
        return;
      case 'leave':
        if (this.#intents.receiveLeave(message)) queueBroadcast(this.#context, 'intent', bytes);
        return;
      case 'user-event':
        if (this.#events.receive(message)) queueBroadcast(this.#context, 'event', bytes);
        return;
      case 'query':
        this.#queries.receive(message, new Uint8Array(bytes));
        return;
      case 'query-response':
        this.#queries.receiveResponse(message);
        return;
      case 'relay': {
        const { inner: payload, port } = message;
        const host = ipText(message.address);
        if (host !== undefined) this.#context.effects.push({ kind: 'send-user', host, port, payload });
        return;
      }
      default:
        message satisfies never;
    }
  }

  #merge(bytes: Uint8Array, ignoreOldEvents: boolean): void {
    const state = serfState.decode(bytes);
    if (state === undefined) {
      log(this.#context, 'ERROR', 'Failed to decode remote state');
      return;
    }
    if (state.lTime > 0n) this.#intents.clock.witness(state.lTime - 1n);
    if (state.eventLTime > 0n) this.#events.clock.witness(state.eventLTime - 1n);
    if (state.queryLTime > 0n) this.#queries.clock.witness(state.queryLTime - 1n);
    const left = new Set(state.leftMembers);
    for (const node of left) this.#intents.mergeLeft(node, state.statusLTimes.get(node) ?? 0n);
    for (const [node, lTime] of state.statusLTimes)
      if (!left.has(node)) this.#intents.receiveJoin({ lTime, node });
    this.#events.merge(state.events, state.eventLTime, ignoreOldEvents);
  }

  #leave(): void {
    if (this.#context.state !== 'alive') return;
    this.#context.state = 'leaving';
    this.#intents.announceLeave(this.#context.config.nodeName, false, () =>
      this.#context.effects.push({ kind: 'leave-sent' }),
    );
  }

  #reap(): void {
    const { nowMs, config } = this.#context;
    this.#intents.recent.expire(nowMs);
    for (const member of [...this.#context.members.values()]) {
      if (isExpired(member, config.timers, nowMs))
        erase(this.#context, member, `EventMemberReap: ${member.name}`);
    }
  }

  #reconnect(): void {
    if (this.#context.state !== 'alive') return;
    const failed = this.#context.members.withStatus('failed');
    const left = this.#context.members.withStatus('left').length;
    const alive = this.#context.members.size - failed.length - left;
    const member = reconnectCandidate(
      failed.filter((each) => !this.#remembered.has(each)),
      alive,
      this.#context.random,
    );
    if (member === undefined) return;
    const { name, host, port } = member;
    log(this.#context, 'INFO', `attempting reconnect to ${name} ${joinHostPort(host, port)}`);
    this.#context.effects.push({ kind: 'reconnect', name, host, port });
  }
}

/**
 * The status time sent in a push/pull. Peers treat it as a join time, so a leaving member's is reduced by
 * one. Otherwise they would drop the leave intent as stale and record the departure as a failure.
 */
function advertisedLTime(member: SerfMember): bigint {
  const isLeaving = member.status === 'leaving' && member.statusLTime > 0n;
  return isLeaving ? member.statusLTime - 1n : member.statusLTime;
}
