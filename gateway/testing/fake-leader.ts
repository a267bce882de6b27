/** A fake leader's virtual agent, in which no ID is ambiguous. */

import { DIRECTION_STATUS, type Direction } from '../../shared/http/virtual-agent.ts';
import { type FakeNode, serveAgent } from './fake-agent.ts';
import type { FakeReply } from './fake-cluster.ts';

interface Agents {
  readonly nodes: readonly FakeNode[];
  /** Maps floating service IDs to nodes. */
  readonly placements: Map<string, string>;
}

const BY_ID =
  /^\/v1\/agent\/(?:health\/(?=service\/id))?(service|check)\/(?:(id|deregister|maintenance|recheck|pass|warn|fail|update)\/)?(.+)$/s;

export function serveVirtualAgent(
  { nodes, placements }: Agents,
  ...call: [method: string, path: string, query: URLSearchParams, body: string]
): FakeReply | undefined {
  const [, path, , body] = call;
  const host = nodes.findLast(({ status }) => status === 'alive');
  const [, kind, verb = '', named] = BY_ID.exec(path) ?? [];
  if (host === undefined) return undefined;
  if (named === undefined) {
    const services = new Map(nodes.flatMap((node) => [...node.services]));
    return serveAgent(
      { ...host, services, checks: new Map(nodes.flatMap((node) => [...node.checks])) },
      ...call,
    );
  }
  const given = named === 'register' ? JSON.parse(body) : undefined;
  const id: string = given ? (given.ServiceID ?? given.ID ?? given.Name) : named;
  const isCheck = kind === 'check' && !given;
  const holders = nodes.filter(({ checks, services }) => (isCheck ? checks : services).has(id));
  const [holder] = holders;
  if (holder === undefined || (given && holder.status !== 'alive')) {
    if (call[0] === 'GET') return serveAgent(host, ...call);
    if (!given || kind === 'check') return { status: 404, text: `Unknown ${kind} ID "${id}"` };
    holder?.services.delete(id);
    placements.set(id, host.name);
    return serveAgent(host, ...call);
  }
  const floats = placements.has(isCheck ? (holder.checks.get(id)?.ServiceID ?? '') : id);
  if (floats && !['pass', 'warn', 'fail', 'update', 'recheck'].includes(verb))
    return serveAgent(holder, ...call);
  const direction: Direction = {
    Agents: holders.map(({ name }) => ({ Name: name, ...(floats && { Generation: 2 }) })),
    Subject: `${kind} "${id}"`,
  };
  return { status: DIRECTION_STATUS, text: JSON.stringify(direction) };
}
