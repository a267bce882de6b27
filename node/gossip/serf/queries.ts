/** Serf queries: requests broadcast by gossip, with responses sent directly to the originator. */

import { randomInt } from '../../../shared/env.ts';
import { ipText } from '../../../shared/formats/ip.ts';
import { withinDeadline } from '../../lib/deadline.ts';
import { compilePattern, PatternError } from '../../lib/filter/pattern.ts';
import {
  conflictResponse,
  encodeSerfMessage,
  QUERY_FLAG_ACK,
  QUERY_FLAG_NO_BROADCAST,
  type Query,
  type QueryResponse,
  queryFilter,
  type Tags,
} from '../codec/serf-messages.ts';
import { Keyring } from '../keyring.ts';
import { MEMBER_STATUS_NUMBER } from '../types.ts';
import { log, queueBroadcast, type SerfContext } from './context.ts';
import { handleKeyQuery, KEY_QUERY, saveResponse } from './key-queries.ts';
import { isPlausible, LamportClock } from './lamport-clock.ts';
import type { SerfMember } from './member-table.ts';
import { isOlderThanRing } from './user-events.ts';

const SLOTS = 512;
/** Maximum query IDs tracked per Lamport time. */
const MAX_IDS_PER_SLOT = 256;
const MAX_QUERY_BYTES = 1024;
const MAX_RESPONSE_BYTES = 1024;
/** Maximum local queries awaiting responses. */
const MAX_PENDING = 256;
/** Maximum key changes awaiting the disk. Further ones time out at their senders. */
const MAX_UNSAVED = 256;
const TIMEOUT_MULT = 16;
const RELAY_PROTOCOL = 5;
const NS_PER_MS = 1_000_000;

interface Pending {
  readonly id: number;
  readonly token: number;
  readonly responses: Map<string, Uint8Array>;
}

interface Slot {
  readonly lTime: bigint;
  readonly ids: Set<number>;
}

/** Invariant: `#pending` is keyed by Lamport time, which is unique among own queries, and each entry has a deadline queued. */
export class Queries {
  readonly clock = new LamportClock();
  readonly #context: SerfContext;
  readonly #slots = new Array<Slot | undefined>(SLOTS).fill(undefined);
  readonly #pending = new Map<bigint, Pending>();
  readonly #unsaved: Query[] = [];
  readonly #minTime: bigint;

  constructor(context: SerfContext) {
    this.#context = context;
    const remembered = context.config.clocks.query;
    this.clock.witness(remembered);
    this.#minTime = remembered === 0n || !isPlausible(remembered) ? 0n : remembered + 1n;
  }

  /**
   * Queries all members. Emits a `query-done` effect when every live member has responded or the query times
   * out.
   */
  start(name: string, payload: Uint8Array, relayFactor: number, token: number): void {
    const { config, deadlines, effects, nowMs, random } = this.#context;
    const timeoutMs = this.#timeoutMs();
    const query: Query = {
      type: 'query',
      lTime: this.clock.time,
      id: randomInt(random, 2 ** 31),
      address: config.address,
      port: config.port,
      sourceNode: config.nodeName,
      filters: [],
      flags: 0,
      relayFactor,
      timeoutNs: BigInt(Math.round(timeoutMs)) * BigInt(NS_PER_MS),
      name,
      payload,
    };
    const bytes = encodeSerfMessage(query);
    if (bytes.length > MAX_QUERY_BYTES || this.#pending.size >= MAX_PENDING) {
      effects.push({ kind: 'query-done', token, responses: new Map() });
      return;
    }
    this.clock.increment();
    this.#pending.set(query.lTime, { id: query.id, token, responses: new Map() });
    deadlines.set(nowMs + timeoutMs, { kind: 'query-end', lTime: query.lTime });
    this.receive(query, bytes);
  }

  /** Rebroadcasts a new local or remote query, and responds if its filters match this node. */
  receive(query: Query, bytes: Uint8Array): void {
    this.clock.witness(query.lTime);
    if (!this.#isNew(query)) return;
    if ((query.flags & QUERY_FLAG_NO_BROADCAST) === 0) queueBroadcast(this.#context, 'query', bytes);
    this.#context.effects.push({ kind: 'query-seen', lTime: query.lTime });
    const { nodeName } = this.#context.config;
    const tags = this.#context.members.get(nodeName)?.tags ?? {};
    if (!matchesFilters(query.filters, nodeName, tags)) return;
    if ((query.flags & QUERY_FLAG_ACK) !== 0) this.#respond(query, QUERY_FLAG_ACK, NO_BYTES);
    this.#handleInternalQuery(query);
  }

  receiveResponse(response: QueryResponse): void {
    const pending = this.#pending.get(response.lTime);
    if (pending?.id !== response.id) return;
    if ((response.flags & QUERY_FLAG_ACK) !== 0 || pending.responses.has(response.from)) return;
    if (this.#context.members.get(response.from) === undefined) return;
    pending.responses.set(response.from, response.payload);
    const alive = this.#context.members.withStatus('alive').length;
    if (pending.responses.size >= alive) this.finish(response.lTime);
  }

  /** Completes a query after the last response or the timeout. */
  finish(lTime: bigint): void {
    const pending = this.#pending.get(lTime);
    if (pending === undefined) return;
    this.#pending.delete(lTime);
    this.#context.effects.push({ kind: 'query-done', token: pending.token, responses: pending.responses });
  }

  /** Applies the oldest key change if it was saved, and responds to it. */
  onKeyringSaved(error: string | undefined): void {
    const query = this.#unsaved.shift();
    if (query === undefined) return;
    if (error === undefined) handleKeyQuery(query.name, query.payload, this.#context.config.keyring);
    this.#respond(query, 0, saveResponse(error));
    for (let next = this.#unsaved[0]; next && !this.#startKeyQuery(next); next = this.#unsaved[0])
      this.#unsaved.shift();
  }

  #isNew(query: Query): boolean {
    if (query.lTime < this.#minTime) return false;
    if (isOlderThanRing(query.lTime, this.clock.time)) {
      const { name, lTime } = query;
      log(
        this.#context,
        'WARN',
        `received old query ${name} from time ${lTime} (current: ${this.clock.time})`,
      );
      return false;
    }
    const at = Number(query.lTime % BigInt(SLOTS));
    const slot = this.#slots[at];
    if (slot?.lTime !== query.lTime) {
      this.#slots[at] = { lTime: query.lTime, ids: new Set([query.id]) };
      return true;
    }
    if (slot.ids.has(query.id) || slot.ids.size >= MAX_IDS_PER_SLOT) return false;
    slot.ids.add(query.id);
    return true;
  }

  #handleInternalQuery(query: Query): void {
    if (!query.name.startsWith('_serf_')) return;
    if (query.name === '_serf_ping') return;
    if (query.name === '_serf_conflict') {
      this.#respondToConflict(query);
      return;
    }
    const mustWait = this.#unsaved.length > 0 && query.name !== KEY_QUERY.list;
    if (mustWait ? this.#unsaved.length < MAX_UNSAVED : this.#startKeyQuery(query)) this.#unsaved.push(query);
  }

  /** Tries a query on a copy of the keyring, so that a change that cannot be saved has no effect. @returns whether it is being saved */
  #startKeyQuery(query: Query): boolean {
    const draft = new Keyring(this.#context.config.keyring.keys);
    const result = handleKeyQuery(query.name, query.payload, draft);
    if (result === undefined) log(this.#context, 'WARN', `Unhandled internal query '${query.name.slice(6)}'`);
    else if (result === 'accepted') this.#context.effects.push({ kind: 'save-keyring', keys: draft.keys });
    else this.#respond(query, 0, result);
    return result === 'accepted';
  }

  /** Responds with the local record of the conflicting name, unless the name is this node's own. */
  #respondToConflict(query: Query): void {
    const name = Buffer.from(query.payload).toString('utf8');
    if (name === this.#context.config.nodeName) return;
    const member = this.#context.members.get(name);
    this.#respond(query, 0, conflictResponse.encode(member && conflictRecord(member)));
  }

  #respond(query: Query, flags: number, payload: Uint8Array): void {
    const host = ipText(query.address);
    if (host === undefined || query.port === 0) return;
    const { lTime, id, port, relayFactor } = query;
    const from = this.#context.config.nodeName;
    const bytes = encodeSerfMessage({ type: 'query-response', lTime, id, from, flags, payload });
    if (bytes.length > MAX_RESPONSE_BYTES) {
      log(this.#context, 'ERROR', `response exceeds limit of ${MAX_RESPONSE_BYTES} bytes`);
      return;
    }
    this.#context.effects.push({ kind: 'send-user', host, port, payload: bytes });
    if (relayFactor > 0 && this.#context.members.size > relayFactor) this.#relay(query, bytes);
  }

  /**
   * Relays copies of the response through random members, in case the originator is not directly reachable.
   */
  #relay(query: Query, inner: Uint8Array): void {
    const { config, effects, random } = this.#context;
    const { address, port, sourceNode: name, relayFactor } = query;
    const candidates = this.#context.members
      .withStatus('alive')
      .filter((member) => member.versions[1] >= RELAY_PROTOCOL)
      .filter((member) => member.name !== config.nodeName && member.name !== name);
    const bytes = encodeSerfMessage({ type: 'relay', address, port, name, inner });
    for (let left = relayFactor; left > 0 && candidates.length > 0; left--) {
      const [via] = candidates.splice(randomInt(random, candidates.length), 1);
      if (via !== undefined)
        effects.push({ kind: 'send-user', host: via.host, port: via.port, payload: bytes });
    }
  }

  #timeoutMs(): number {
    const scale = Math.ceil(Math.log10(this.#context.members.size + 1));
    return this.#context.config.timers.gossipIntervalMs * TIMEOUT_MULT * Math.max(1, scale);
  }
}

const NO_BYTES: Uint8Array = new Uint8Array(0);

function conflictRecord({ name, address, port, status, tags, versions }: SerfMember) {
  const [min, max, current, delegateMin, delegateMax, delegateCurrent] = versions;
  const numbers = { min, max, current, delegateMin, delegateMax, delegateCurrent };
  const shownTags = new Map(Object.entries(tags));
  return { name, address, port, status: MEMBER_STATUS_NUMBER[status], tags: shownTags, ...numbers };
}

/** Whether all filters match this node. One that is malformed or too slow never matches. */
function matchesFilters(filters: readonly Uint8Array[], nodeName: string, tags: Tags): boolean {
  if (filters.length === 0) return true;
  const decoded = filters.map((bytes) => queryFilter.decode(bytes));
  const matchAll = (): boolean =>
    decoded.every((filter) => {
      if (filter === undefined) return false;
      if (filter.type === 'nodes') return filter.names.includes(nodeName);
      return compilePattern(filter.expression)(tags[filter.tag] ?? '');
    });
  try {
    return withinDeadline(matchAll, () => new PatternError('the filter takes too long'));
  } catch (error) {
    if (error instanceof PatternError) return false;
    throw error;
  }
}
