/** Reconciles the catalog with the members of the LAN pool. Runs only on the leader. */

import { refused, toConsulError } from '../../../shared/errors.ts';
import {
  BLANK_CHECK,
  BLANK_SERVICE,
  type HealthCheck,
  type Node,
  type RegisterRequest,
} from '../../../shared/model/catalog.ts';
import { PLACEHOLDER_CHECK } from '../../../shared/model/instance-state.ts';
import type { TxnNodeOp } from '../../../shared/model/txn.ts';
import type { GossipMember } from '../../gossip/types.ts';
import {
  catalogDeregister,
  catalogNodeServices,
  catalogRegister,
  healthNodeChecks,
  txnApply,
} from '../../rpc/endpoints.ts';
import { type ServerMember, serverMember } from '../../rpc/server-members.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import { minVoters } from './dead-servers.ts';
import type { DrainResult, Failover } from './floating/failover.ts';
import type { LeaderContext } from './leader-context.ts';

export const SERF_CHECK_ID = 'serfHealth';
const SERF_CHECK_NAME = 'Serf Health Status';
const ALIVE_OUTPUT = 'Agent alive and reachable';
const FAILED_OUTPUT = 'Agent not live or unreachable';
const CONSUL_SERVICE = 'consul';

/**
 * A node can receive another floating service while being drained, so draining is retried up to this many
 * times.
 */
const MAX_DRAIN_ATTEMPTS = 4;

type NamedMember = Pick<GossipMember, 'address' | 'name' | 'tags'>;

/** Adds and removes Raft peers. */
export interface ServerRoster {
  add(server: ServerMember): Promise<void>;
  remove(id: string): Promise<void>;
}

export class CatalogReconciler {
  readonly #options: LeaderContext;
  readonly #roster: ServerRoster;
  readonly #floating: Failover;

  constructor(parts: LeaderContext, roster: ServerRoster, floating: Failover) {
    this.#options = parts;
    this.#roster = roster;
    this.#floating = floating;
  }

  /** Reconciles one member according to its status. Idempotent. Rejects with a `ConsulError`. */
  async reconcile(member: GossipMember): Promise<void> {
    if (!this.#isOurs(member)) return;
    switch (member.status) {
      case 'alive':
        return this.#alive(member);
      case 'failed':
        return this.#failed(member);
      case 'left':
        return this.#gone(member.name, member.tags.id, serverMember(member) !== undefined, 'left');
      case 'leaving':
      case 'none':
        return;
    }
  }

  /** Deregisters a member that the pool has reaped. */
  async reaped(member: GossipMember): Promise<void> {
    if (!this.#isOurs(member)) return;
    if (member.status === 'failed' && this.#isNeededVoter(member.tags.id)) return;
    return this.#gone(member.name, member.tags.id, serverMember(member) !== undefined, 'reaped');
  }

  /** Deregisters nodes that have a `serfHealth` check but are no longer in the pool. */
  async reapUnknownNodes(
    members: readonly GossipMember[],
    keepsClients = false,
    isAwaited?: (node: Node) => boolean,
  ): Promise<void> {
    // Decided before the first write, because an awaited node may rejoin during the writes.
    const gone = unknownNodes(this.#options.tables(), members).filter((node) => !isAwaited?.(node));
    for (const node of gone) {
      const { Node } = node;
      const found = this.#options.state.read(catalogNodeServices, { node: Node, filter: '' });
      const isServer = found !== null && Object.hasOwn(found.Services, CONSUL_SERVICE);
      if (keepsClients && !isServer) continue;
      if (this.#isNeededVoter(node.ID))
        await this.#failed({ name: Node, address: node.Address, tags: { id: node.ID } });
      else await this.#gone(Node, found?.Node.ID, isServer, 'reaped');
    }
  }

  /** Gossip forgets a failed server after days, or when the others restart. That must not undercut `minVoters`. */
  #isNeededVoter(id: string | undefined): boolean {
    const voters = this.#options.raft.status().peers.filter(({ isVoter }) => isVoter);
    return voters.length <= minVoters(this.#options.settings()) && voters.some((voter) => voter.id === id);
  }

  async #alive(member: GossipMember): Promise<void> {
    this.#floating.alive(member.name);
    const server = serverMember(member);
    if (server !== undefined) await this.#roster.add(server);
    await this.#takeOverName(member);
    const service = server === undefined ? null : consulService(member, server);
    if (this.#isRegistered(member, service)) return;
    this.#options.log.info('member joined, marking health alive', { member: member.name });
    await this.#options.state.write(catalogRegister, {
      ...this.#registration(member, 'passing', ALIVE_OUTPUT),
      Service: service,
    });
  }

  /**
   * Gives a live member the record of its name that a replaced machine or a restore left with another ID. Gossip admits
   * one live member per name, so a second agent with that name never gets here and its registrations stay refused.
   */
  async #takeOverName({ address, name, tags: { id = '' } }: GossipMember): Promise<void> {
    const held = () => this.#options.tables().nodes.get(nameKey(name))?.node;
    const old = held();
    if (id === '' || old === undefined || old.ID === '' || old.ID.toLowerCase() === id.toLowerCase()) return;
    this.#options.log.info('member takes over node name', { member: name, id, previous_id: old.ID });
    const moved = old.Address !== address && { Address: address, TaggedAddresses: null };
    const formerName = this.#options.tables().nodesById.get(id.toLowerCase())?.node;
    // A record without an ID does not reserve its name. In one transaction, its services stay available throughout.
    const ops = [
      ...(formerName === undefined ? [] : [nodeOp('cas', { ...formerName, ID: '' })]),
      nodeOp('cas', { ...old, ID: '' }),
      nodeOp('set', { ...old, ...moved, ID: id, Node: name }),
    ];
    const [error] = (await this.#options.state.write(txnApply, { ops })).Errors ?? [];
    // The agent itself may have taken over a failed node's record meanwhile.
    if (error !== undefined && held()?.ID !== id) throw refused(error.What);
  }

  async #failed(member: NamedMember): Promise<void> {
    const found = this.#options.state.read(catalogNodeServices, { node: member.name, filter: '' });
    if (found === null || this.#isPlaceholder(member.name)) return;
    if (this.#serfCheck(member.name)?.Status === 'critical') return;
    await this.#afterDraining(
      () => this.#floating.clearFailed(member.name),
      async (isCleared) => {
        const registration = this.#registration(member, 'critical', FAILED_OUTPUT);
        await this.#options.state.write(catalogRegister, { ...registration, UnlessFloating: isCleared });
        this.#options.log.info('member failed, marking health critical', { member: member.name });
      },
    );
  }

  /**
   * Moves floating services before the write, so that they never appear critical or missing because of their
   * node. The write is rejected if the node has received another one, which is then moved too.
   */
  async #afterDraining(
    clear: () => Promise<DrainResult>,
    write: (isCleared: boolean) => Promise<void>,
  ): Promise<void> {
    for (let round = 1; ; round++) {
      const clearance = await clear();
      if (clearance === 'wait') return;
      if (clearance === 'stuck' && round === 1) {
        // A possible target may have recovered so recently that the catalog still marks it as failed.
        for (const member of this.#floating.eligibleHosts()) await this.#alive(member);
        continue;
      }
      const isCleared = clearance === 'clear' && round < MAX_DRAIN_ATTEMPTS;
      try {
        return await write(isCleared);
      } catch (error) {
        if (!isCleared || toConsulError(error).code !== 'refused') throw error;
      }
    }
  }

  async #gone(
    name: string,
    id: string | undefined,
    isServer: boolean,
    reason: 'left' | 'reaped',
  ): Promise<void> {
    // The leader is alive, so stale gossip must not deregister it.
    if (name === this.#options.nodeName) {
      this.#options.log.warn('deregistering self should be done by follower', { name });
      return;
    }
    if (isServer && id !== undefined && id !== '') await this.#roster.remove(id);
    if (this.#options.state.read(catalogNodeServices, { node: name, filter: '' }) === null) return;
    if (this.#isPlaceholder(name)) return;
    this.#options.log.info('deregistering member', { member: name, reason });
    await this.#afterDraining(
      () => this.#floating.clear(name),
      async (isCleared) => {
        const all = { Datacenter: this.#options.datacenter, Node: name, ServiceID: '', CheckID: '' };
        const IsRequested = reason === 'left';
        await this.#options.state.write(catalogDeregister, {
          ...all,
          KeepFloating: isCleared,
          ...(IsRequested && { IsRequested }),
        });
      },
    );
  }

  #isRegistered(member: GossipMember, service: RegisterRequest['Service']): boolean {
    const found = this.#options.state.read(catalogNodeServices, { node: member.name, filter: '' });
    // The address is not compared: the agent maintains it, and `SkipNodeUpdate` would not change it.
    if (found === null) return false;
    if (this.#serfCheck(member.name)?.Status !== 'passing') return false;
    if (service === null) return true;
    const known = found.Services[CONSUL_SERVICE];
    return known !== undefined && known.Port === service.Port && isSameMeta(known.Meta, service.Meta);
  }

  /** Whether `import` has registered the name for a machine that is back in Consul. */
  #isPlaceholder(node: string): boolean {
    const checks = this.#options.state.read(healthNodeChecks, { node, filter: '' });
    return !checks.some(isSerfCheck) && checks.some(({ CheckID }) => CheckID === PLACEHOLDER_CHECK);
  }

  #serfCheck(node: string): HealthCheck | undefined {
    const checks = this.#options.state.read(healthNodeChecks, { node, filter: '' });
    return checks.find(isSerfCheck);
  }

  #registration(member: NamedMember, status: 'passing' | 'critical', output: string): RegisterRequest {
    return {
      Datacenter: this.#options.datacenter,
      ID: member.tags.id ?? '',
      Node: member.name,
      Address: member.address,
      TaggedAddresses: null,
      NodeMeta: null,
      Service: null,
      Check: {
        ...BLANK_CHECK,
        Node: member.name,
        CheckID: SERF_CHECK_ID,
        Name: SERF_CHECK_NAME,
        Status: status,
        Output: output,
      },
      Checks: null,
      // Preserve the node fields set by the agent, such as meta and tagged addresses.
      SkipNodeUpdate: true,
    };
  }

  #isOurs(member: GossipMember): boolean {
    const { role, dc } = member.tags;
    return dc === this.#options.datacenter && (role === 'node' || role === 'consul');
  }
}

/** The nodes that have a `serfHealth` check but are not among the members. */
export function unknownNodes(tables: Tables, members: readonly GossipMember[]): Node[] {
  const known = new Set(members.map((member) => member.name.toLowerCase()));
  return tables.nodes
    .values()
    .filter(({ checks, node }) => !known.has(node.Node.toLowerCase()) && checks.some(isSerfCheck))
    .map(({ node }) => node);
}

function nodeOp(verb: 'cas' | 'set', { CreateIndex: _, ModifyIndex, ...node }: Node): TxnNodeOp {
  return { kind: 'node', verb, node, index: String(ModifyIndex) };
}

function isSerfCheck({ CheckID }: HealthCheck): boolean {
  return CheckID === SERF_CHECK_ID;
}

function consulService(member: GossipMember, server: ServerMember): NonNullable<RegisterRequest['Service']> {
  const [protocolMin, protocolMax, protocolCurrent] = member.versions;
  return {
    ...BLANK_SERVICE,
    ID: CONSUL_SERVICE,
    Service: CONSUL_SERVICE,
    Tags: [],
    Meta: {
      non_voter: String(server.isNonVoter),
      raft_version: server.raftVersion,
      read_replica: String(server.isNonVoter),
      serf_protocol_current: String(protocolCurrent),
      serf_protocol_max: String(protocolMax),
      serf_protocol_min: String(protocolMin),
      version: server.build,
    },
    Port: Number(member.tags.port),
  };
}

function isSameMeta(a: Record<string, string> | null, b: Record<string, string> | null): boolean {
  const left = Object.entries(a ?? {});
  return left.length === Object.keys(b ?? {}).length && left.every(([key, value]) => b?.[key] === value);
}
