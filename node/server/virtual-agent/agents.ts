/** The datacenter's agents by name, so that a request costs the same in a cluster of any size. */

import type { Machine } from '../../../shared/instances/machine-checks.ts';
import type { GossipMember, GossipPool } from '../../gossip/types.ts';
import { SCRIPTS_TAG } from '../../rpc/server-members.ts';
import { nameKey } from '../../state/collections/byte-text.ts';

/** Invariant: `#members` is undefined, or equals what gossip last reported. Call `changed` on every gossip event. */
export class Agents {
  readonly #lan: Pick<GossipPool, 'members'>;
  #members: ReadonlyMap<string, GossipMember> | undefined;

  constructor(lan: Pick<GossipPool, 'members'>) {
    this.#lan = lan;
  }

  changed(): void {
    this.#members = undefined;
  }

  /** In any status. */
  get(name: string): GossipMember | undefined {
    return this.#byName().get(nameKey(name));
  }

  all(): GossipMember[] {
    return [...this.#byName().values()];
  }

  /** Includes failed and departed agents, so that a restart changes nothing. */
  machines(): Machine[] {
    return this.all().map(({ address, tags }) => ({ address, runsScripts: SCRIPTS_TAG in tags }));
  }

  #byName(): ReadonlyMap<string, GossipMember> {
    this.#members ??= new Map(this.#lan.members().map((member) => [nameKey(member.name), member]));
    return this.#members;
  }
}
