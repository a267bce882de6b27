/** A model of a secured cluster's expected responses, without agents, placements or caches. */

import type { Team } from './teams.ts';

export type Actor = Team | 'management' | 'deleted';
export type Status = 'passing' | 'critical';

export interface Instance {
  readonly team: Team;
  /** undefined after its check was deregistered. */
  readonly status: Status | undefined;
  readonly isInMaintenance: boolean;
}

export interface Model {
  /** By service ID. */
  readonly instances: Map<string, Instance>;
  readonly mayWrite: Record<Team, boolean>;
}

export interface Operation {
  readonly verb: 'register' | 'pass' | 'fail' | 'drain' | 'undrain' | 'deregister' | 'deregister-check';
  readonly id: string;
  readonly actor: Actor;
  /** Whose service name a registration uses. */
  readonly team: Team;
  readonly isDirect: boolean;
}

export const FLOATING_IDS = ['p1', 'p2'];
/** Services that belong to one agent, and that agent. */
export const OWNER_NODES: Readonly<Record<string, string>> = { own: 'client1', '_nomad-task-1': 'client2' };
export const IDS = [...FLOATING_IDS, ...Object.keys(OWNER_NODES)];

export const addressOf = (id: string): string => `192.0.2.${IDS.indexOf(id) + 1}`;

/** Applies an operation to the model. @returns the expected status code */
export function apply(
  { instances, mayWrite }: Model,
  { actor, id, isDirect, team, verb }: Operation,
): number {
  const reads = (owner: Team): boolean => actor === 'management' || actor === owner;
  const writes = (owner: Team): boolean => actor === 'management' || (actor === owner && mayWrite[owner]);
  const old = instances.get(id);
  if (actor === 'deleted') return 403;
  if (verb === 'register') {
    if (!writes(team) || !writes(old?.team ?? team)) return 403;
    instances.set(id, {
      team,
      status: old?.status ?? 'passing',
      isInMaintenance: old?.isInMaintenance ?? false,
    });
    return 200;
  }
  const needsCheck = verb === 'pass' || verb === 'fail' || verb === 'deregister-check';
  if (old === undefined || (needsCheck && old.status === undefined)) return 404;
  if (id.startsWith('_nomad-') && verb.startsWith('deregister') && !isDirect && reads(old.team)) return 404;
  if (!writes(old.team)) return 403;
  if (verb === 'deregister') instances.delete(id);
  else instances.set(id, { ...old, ...CHANGES[verb] });
  return 200;
}

const CHANGES = {
  pass: { status: 'passing' },
  fail: { status: 'critical' },
  drain: { isInMaintenance: true },
  undrain: { isInMaintenance: false },
  'deregister-check': { status: undefined },
} as const;

/** One line per instance of a team's service: its ID and checks. */
export function expectedCatalog({ instances }: Model, owner: Team): string[] {
  const lines = [...instances].flatMap(([id, { isInMaintenance, status, team }]) => {
    const checks = [isInMaintenance && 'maintenance=critical', status && `ttl=${status}`].filter(Boolean);
    return team === owner ? [id, ...checks].join(' ') : [];
  });
  return lines.sort();
}

export function expectedAddresses({ instances }: Model, owner: Team): string[] {
  return [...instances]
    .filter(
      ([, { isInMaintenance, status, team }]) => team === owner && !isInMaintenance && status !== 'critical',
    )
    .map(([id]) => addressOf(id))
    .sort();
}
