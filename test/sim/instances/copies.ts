/** What an applied write may do to the copies of an ID that the caller chose. */

/** The place of a copy that belongs to no agent. */
export const FLOATING = 'floating';

export interface Copy {
  /** `FLOATING` or an agent. */
  readonly place: string;
  /** Each host has its own. */
  readonly address: string;
  /** The last patch, or 0 after a registration. */
  readonly revision: number;
  readonly isInMaintenance: boolean;
}

/** The copies of one ID, at most one in each place. Only writes that choose an agent lead to several. */
export type State = readonly Copy[];

export type Change =
  | { readonly kind: 'register'; readonly address: string }
  | { readonly kind: 'deregister' }
  | { readonly kind: 'edit'; readonly fields: Partial<Pick<Copy, 'isInMaintenance' | 'revision'>> };

export interface Write {
  readonly change: Change;
  /** The agent that the caller chose, if any. */
  readonly agent: string | undefined;
}

/** What is known about the agents during a write. */
export interface Circumstances {
  readonly isReachable: (agent: string) => boolean;
  readonly isSteady: (agent: string) => boolean;
  /** Whether the servers certainly know the agent's copy as it is. */
  readonly isSynced: (agent: string) => boolean;
}

/** @returns every state that is right after the write */
export function statesAfter(state: State, { agent, change }: Write, around: Circumstances): State[] {
  if (agent !== undefined) return atAgent(state, change, agent);
  // Nobody can change a copy that the servers have not heard of, and an absent agent's namesake may be another host's.
  const mayBeMissed = ({ place }: Copy): boolean =>
    place !== FLOATING && (!around.isSynced(place) || (state.length > 1 && !around.isSteady(place)));
  return subsetsOf(state.filter(mayBeMissed)).flatMap((missed) => {
    const meant = state.filter((copy) => !missed.includes(copy));
    return throughGateway(meant, change, around).map((changed) => [...missed, ...changed]);
  });
}

function atAgent(state: State, change: Change, agent: string): State[] {
  // A floating copy may be assigned to this agent, which the model does not follow.
  const meant = state.find(({ place }) => place === agent) ?? state.find(({ place }) => place === FLOATING);
  const others = state.filter((copy) => copy !== meant);
  const isCertain = meant?.place === agent;
  if (change.kind === 'register') {
    const replaced = registered(agent, change.address, meant ? [meant] : []).map((copy) => [...others, copy]);
    return isCertain ? replaced : [...replaced, [...state, ...registered(agent, change.address, [])]];
  }
  const changed = change.kind === 'edit' && meant ? [...others, { ...meant, ...change.fields }] : others;
  return isCertain ? [changed] : [changed, state];
}

function throughGateway(meant: State, change: Change, { isReachable }: Circumstances): State[] {
  if (change.kind === 'deregister') return [[]];
  if (change.kind === 'edit') return [meant.map((copy) => ({ ...copy, ...change.fields }))];
  const places = new Set([FLOATING, ...meant.map(({ place }) => place).filter(isReachable)]);
  const replaced = [...places].flatMap((place) =>
    registered(place, change.address, meant).map((copy) => [copy]),
  );
  // Copies of one instance, which writes at several agents have made, change together.
  const areOne = new Set(meant.map(({ address }) => address)).size === 1;
  const updated = meant.reduce<State[]>(
    (states, copy) =>
      states.flatMap((state) =>
        registered(copy.place, change.address, [copy]).map((each) => [...state, each]),
      ),
    [[]],
  );
  return areOne ? [...replaced, ...updated] : replaced;
}

/** Whether a successor inherits maintenance mode is not specified. */
function registered(place: string, address: string, former: State): Copy[] {
  const modes = new Set([false, ...former.map(({ isInMaintenance }) => isInMaintenance)]);
  return [...modes].map((isInMaintenance) => ({ place, address, revision: 0, isInMaintenance }));
}

function subsetsOf<T>([first, ...rest]: readonly T[]): T[][] {
  return first === undefined ? [[]] : subsetsOf(rest).flatMap((subset) => [subset, [first, ...subset]]);
}
