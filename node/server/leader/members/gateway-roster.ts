/** Notices gateways that stop reporting without a shutdown, for `doctor`. */

import { LruCache } from '../../../../shared/collections/lru-cache.ts';
import { repeat, type Timer } from '../../../../shared/env.ts';
import { badRequest, messageOf } from '../../../../shared/errors.ts';
import { GATEWAY_CONDITIONS } from '../../../../shared/members/conditions.ts';
import { gatewayNameOf, STATUS_INTERVAL_MS } from '../../../../shared/model/gateway-status.ts';
import type { GatewayCondition } from '../../../../shared/model/member-report.ts';
import {
  deleteRosterEntry,
  MAX_GATEWAYS,
  rosterEntry,
  storeRosterEntry,
} from '../../../state/cluster/gateway-roster.ts';
import type { RosterEntry } from '../../../state/records.ts';
import { logCommand } from '../../commands/commands.ts';
import { UUID } from '../../endpoints/free-id.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { MemberTable } from './member-table.ts';

const STEP_MS = 5000;
/** The silence, within one term, after which a gateway is missing, has lapsed and is forgotten. */
const MISSING_MS = 4 * STATUS_INTERVAL_MS;
const LAPSE_MS = GATEWAY_CONDITIONS.missing.lifetimeMs;
const FORGET_MS = GATEWAY_CONDITIONS.lapsed.lifetimeMs;
/** A server that leads this soon after its start suggests that the whole cluster was down, and took no shutdown reports. */
const RESTART_MS = 60_000;
/** A gateway can replace another for this long after its first report. */
const NEW_MS = 300_000;
/** Gateways that start within this time and run side by side do not replace each other. */
const SAME_START_MS = 60_000;

type State = RosterEntry['state'] | 'gone';
type Mode = RosterEntry['mode'];

/** With `from`, it undoes no concurrent report. */
export const rosterChanged = logCommand(
  'gateway-roster',
  ({ tables }, { from, mode, name, state }: { from?: State; mode?: Mode; name: string; state: State }) => {
    const before = rosterEntry(tables, name);
    if (from !== undefined && before?.state !== from) return;
    if (state === 'gone') deleteRosterEntry(tables, name);
    else storeRosterEntry(tables, { name, state, mode: mode ?? before?.mode });
  },
);

export class GatewayRoster {
  readonly #context: LeaderContext;
  readonly #members: MemberTable;
  readonly #followsRestart: boolean;
  /** The value of `#ledMs` at each gateway's last report, including that of its shutdown. */
  readonly #heardMs = new LruCache<string, number>(2 * MAX_GATEWAYS);
  /** Likewise at its first report, if that was in this term. */
  readonly #joinedMs = new LruCache<string, number>(2 * MAX_GATEWAYS);
  /** Counted in steps, so that a stall of the leader is not taken for silence. */
  #ledMs = 0;
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(context: LeaderContext, members: MemberTable) {
    this.#context = context;
    this.#members = members;
    this.#followsRestart = context.clockGuard.upMs < RESTART_MS;
  }

  /** Sets no timer while the roster is empty. */
  start(): void {
    const { env, log, tables } = this.#context;
    if (this.#isStopped || tables().gatewayRoster.size === 0) return;
    this.#timer ??= repeat(env.clock, STEP_MS, () =>
      this.#step().catch((error: unknown) =>
        log.warn('failed to record a silent gateway', { error: messageOf(error) }),
      ),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** @throws ConsulError */
  async report(name: string, isStopped: boolean, mode: Mode): Promise<void> {
    const { propose, tables } = this.#context;
    const entry = rosterEntry(tables(), name);
    const isKnown = entry !== undefined || this.#heardMs.peek(name) !== undefined;
    if (name === '' || (isStopped && !isKnown)) throw badRequest(`unknown gateway ${JSON.stringify(name)}`);
    const isFull = entry === undefined && tables().gatewayRoster.size >= MAX_GATEWAYS;
    if (isFull && !isStopped) throw badRequest(`the leader tracks at most ${MAX_GATEWAYS} gateways`);
    this.#heardMs.set(name, this.#ledMs);
    if (isStopped) await propose(rosterChanged({ name, state: 'gone' }));
    else if (entry === undefined) {
      this.#joinedMs.set(name, this.#ledMs);
      const mayReplace = tables().gatewayRoster.size > 0 && !isEmbedded(name, mode);
      await propose(rosterChanged({ name, state: mayReplace ? 'new' : 'up', ...(mode && { mode }) }));
    } else if (isSilent(entry.state)) await propose(rosterChanged({ name, state: 'up' }));
    this.start();
  }

  /** Lists the gateways without a current report, including those that only the agents have seen. */
  conditions(): GatewayCondition[] {
    const states = new Map(
      this.#context
        .tables()
        .gatewayRoster.values()
        .map(({ name, state }) => [name, state]),
    );
    const nowMs = this.#context.env.clock.monotonicMs();
    const pollAges = new Map(
      this.#members.current('polls').map(({ name, receivedMs }) => [gatewayNameOf(name), nowMs - receivedMs]),
    );
    return [...new Set([...states.keys(), ...pollAges.keys()])].flatMap((Gateway): GatewayCondition[] => {
      const state = states.get(Gateway) ?? 'up';
      if (isSilent(state)) return [{ Kind: state, Gateway }];
      // A gateway that polls long after its shutdown was restarted without a valid token.
      const polledMs = this.#ledMs - (pollAges.get(Gateway) ?? 0);
      const heardMs = this.#heardMs.peek(Gateway) ?? Number.NEGATIVE_INFINITY;
      return polledMs - heardMs > MISSING_MS ? [{ Kind: 'unreported', Gateway }] : [];
    });
  }

  async #step(): Promise<void> {
    const { propose, tables } = this.#context;
    this.#ledMs += STEP_MS;
    const changes = tables()
      .gatewayRoster.values()
      .map((entry) => ({ from: entry.state, name: entry.name, state: this.#nextState(entry) }));
    // A container's replacement has another name. The old one lapses instead of going, because it may only be cut off.
    for (const successor of changes.filter(({ state }) => state === 'new')) {
      const replaced = changes.find(
        ({ name, state }) => state === 'missing' && this.#succeeds(successor.name, name),
      );
      if (replaced === undefined) continue;
      replaced.state = 'lapsed';
      successor.state = 'up';
    }
    await Promise.all(
      changes.filter(({ from, state }) => from !== state).map((change) => propose(rosterChanged(change))),
    );
  }

  #nextState({ mode, name, state }: RosterEntry): State {
    const heardMs = this.#heardMs.peek(name);
    const silentMs = this.#ledMs - (heardMs ?? 0);
    if (silentMs <= MISSING_MS)
      return state === 'new' && this.#ledMs - (this.#joinedMs.peek(name) ?? 0) >= NEW_MS ? 'up' : state;
    // An embedded gateway has a new random name after each start, and its program may exit without closing it.
    if (isEmbedded(name, mode)) return silentMs < LAPSE_MS ? 'lapsed' : 'gone';
    if (silentMs >= FORGET_MS) return 'gone';
    const mayHaveStopped = heardMs === undefined && this.#followsRestart;
    return state === 'lapsed' || mayHaveStopped || silentMs >= LAPSE_MS ? 'lapsed' : 'missing';
  }

  #succeeds(name: string, silent: string): boolean {
    const joinedMs = this.#joinedMs.peek(name) ?? 0;
    const laterMs = joinedMs - (this.#joinedMs.peek(silent) ?? Number.NEGATIVE_INFINITY);
    return laterMs >= SAME_START_MS || joinedMs >= (this.#heardMs.peek(silent) ?? 0);
  }
}

function isSilent(state: State): state is 'missing' | 'lapsed' {
  return state === 'missing' || state === 'lapsed';
}

/** The reports and stored entries of 0.6.0 have no mode. Its embedded gateways are named by a UUID. */
function isEmbedded(name: string, mode: Mode): boolean {
  return mode === undefined ? UUID.test(name) : mode === 'embedded';
}
