/** Gives each caller its own token, and watches which client agents the tokens reach. */

import { CLIENTS, type SecuredCluster } from '../secured/cluster.ts';
import { createTeams, type Team } from '../secured/teams.ts';
import type { IdModel } from './model.ts';
import type { Violation } from './oracle.ts';
import { GATEWAYS } from './steps.ts';

const PREFIX = 'ca11e400-0000-4000-8000-';
const SECRET = new RegExp(`${PREFIX}\\d{12}`, 'g');

/** The gateway and the client agent in its `GATEWAY_NODES`. */
export const LISTED = { gateway: 'gateway2', agent: 'client1' };

export interface Caller {
  /** Names it in a violation. */
  readonly name: string;
  /** That of the ID in its requests, if it may write that instance. */
  readonly model?: IdModel;
}

interface Holder extends Caller {
  /** The agents that may know the token. */
  readonly confidants: Set<string>;
}

export class Tokens {
  readonly #cluster: SecuredCluster;
  readonly #unused: Record<Team, string[]> = { a: [], b: [] };
  readonly #holders = new Map<string, Holder>();

  constructor(cluster: SecuredCluster, report: (violation: Violation) => void) {
    this.#cluster = cluster;
    cluster.tap((from, to, bytes) => {
      if (!CLIENTS.includes(to) || !bytes.includes(PREFIX)) return;
      const text = bytes.toString('latin1');
      const what = GATEWAYS.includes(from) ? text.split('\n', 2).join(' ') : 'an RPC';
      for (const [secret] of text.matchAll(SECRET)) {
        const holder = this.#holders.get(secret);
        if (holder === undefined) continue;
        if ((from === LISTED.gateway && to === LISTED.agent) || holder.model?.mayBeAt(to))
          holder.confidants.add(to);
        if (holder.confidants.has(to)) continue;
        const kind = holder.model?.contestedAt.has(to) ? 'collected' : 'leaked';
        report({ kind, text: `the token of ${holder.name} reaches ${to} in ${what} from ${from}` });
      }
    });
  }

  /** Creates the tokens in advance, because a fault could prevent it later. */
  async create(counts: Readonly<Record<Team, number>>): Promise<void> {
    await createTeams(this.#cluster);
    const teams = (['a', 'b'] as const).flatMap((team) => Array<Team>(counts[team]).fill(team));
    await Promise.all(
      teams.map((team, i) => {
        const SecretID = PREFIX + String(i).padStart(12, '0');
        this.#unused[team].push(SecretID);
        return this.#cluster.ok('PUT', 'acl/token', { body: { SecretID, Policies: [{ Name: team }] } });
      }),
    );
  }

  issue(team: Team, caller: Caller): string {
    const secret = this.#unused[team].pop();
    if (secret === undefined) throw new Error(`team ${team} has no token left`);
    this.#holders.set(secret, { ...caller, confidants: new Set() });
    return secret;
  }

  /** Call before each request, whose meaning may have changed by the time that it arrives. */
  willSend(secret: string, chosenAgent: string | undefined): void {
    const holder = this.#holders.get(secret);
    for (const agent of CLIENTS)
      if (agent === chosenAgent || holder?.model?.mayBeAt(agent)) holder?.confidants.add(agent);
  }
}
