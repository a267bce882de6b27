/** Steps and checks that the scenarios and the enumeration share. */

import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { shuffle } from '../../../shared/env.ts';
import { type Deployment, MANAGEMENT, type Machine, type Site } from './site.ts';

const SNAPSHOT_OPTIONS = { datacenter: '', token: MANAGEMENT, isStale: false };

/** The name of the cluster that a running agent announces; '' for none. */
export function clusterOf({ agent }: Machine): string {
  const [id = '', , recoveries = '0', survivors] = agent?.lan.localMember().tags.pc_cluster?.split('.') ?? [];
  return recoveries === '0' ? id : `${id}.${recoveries}.${survivors}`;
}

export function isLeader({ agent, host }: Machine): boolean {
  return host.isUp && agent?.server?.isLeader() === true;
}

export function hasLogSetAside({ data }: Machine): boolean {
  return data.disk.paths().some((path) => path.startsWith('data/raft.dropped-'));
}

export async function save(deployment: Deployment): Promise<Uint8Array> {
  return buffer((await leaderOf(deployment).saveSnapshot(SNAPSHOT_OPTIONS)).archive);
}

export async function restore(deployment: Deployment, archive: Uint8Array): Promise<void> {
  await leaderOf(deployment).restoreSnapshot(SNAPSHOT_OPTIONS, Readable.from([archive]));
}

export function leaderOf({ servers }: Deployment) {
  const leader = servers.find(isLeader)?.agent?.server;
  check(leader !== undefined, 'there is a leader');
  return leader;
}

export function membersOf({ servers, clients }: Deployment): readonly [Machine, ...Machine[]] {
  return [...servers, ...clients];
}

export function pick<T>({ random }: Site, items: readonly T[]): T {
  const [item] = shuffle(random, [...items]);
  check(item !== undefined, 'there is a choice');
  return item;
}

export function check(holds: boolean, rule: string): asserts holds {
  if (!holds) throw new Error(`violated: ${rule}`);
}
