/** The copies of instances whose agents are still in Consul when the migration ends. Nothing updates them afterwards. */

import { LEFT_BEHIND, PLACEHOLDER_CHECK } from '../../shared/model/instance-state.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';
import { printable } from '../cli-runtime/table.ts';
import { hasAgent, hasCheck } from './plans/placeholder-node.ts';
import { type Fields, list } from './sources/contents.ts';

/** An instance of a node that `markLeftBehind` has marked. */
export interface LeftInstance {
  readonly node: string;
  readonly id: string;
}

/** Bounds the requests of `doctor`, which lists fewer. */
const MAX_READ_NODES = 32;

/** @param nodes this cluster's catalog @returns the nodes that stand for an agent of Consul */
export function placeholdersIn(nodes: readonly Fields[]): Fields[] {
  return nodes.filter((node) => hasCheck(node, PLACEHOLDER_CHECK) && !hasAgent(node));
}

/** Changes no status, tag or metadata, because the instances may still be serving. */
export async function markLeftBehind(client: ApiClient, placeholders: readonly Fields[]): Promise<void> {
  for (const { Node, Checks } of placeholders) {
    const { Name, Output, Status } = list(Checks).find(({ CheckID }) => CheckID === PLACEHOLDER_CHECK) ?? {};
    const Check = { CheckID: PLACEHOLDER_CHECK, Name, Notes: LEFT_BEHIND, Output, Status };
    await client.write('PUT', '/v1/catalog/register', {}, { Node, SkipNodeUpdate: true, Check });
  }
}

export function isMarked({ Checks }: Fields): boolean {
  return list(Checks).some(({ Notes }) => Notes === LEFT_BEHIND);
}

export async function readLeftBehind(client: ApiClient): Promise<LeftInstance[]> {
  const filter = `CheckID == "${PLACEHOLDER_CHECK}" or CheckID == "serfHealth"`;
  const checks = list(await client.get<Fields[] | null>('/v1/health/state/any', { filter }));
  const agents = new Set(
    checks.flatMap(({ CheckID, Node }) => (CheckID === PLACEHOLDER_CHECK ? [] : [Node])),
  );
  const left: LeftInstance[] = [];
  let nodes = 0;
  for (const { ModifyIndex, Node, Notes } of checks) {
    if (Notes !== LEFT_BEHIND || agents.has(Node)) continue;
    const path = `/v1/catalog/node-services/${encodeURIComponent(String(Node))}`;
    // An instance that was added after the mark is an external service.
    const Services = list((await client.get<Fields | null>(path))?.Services).filter(
      ({ CreateIndex }) => Number(CreateIndex) <= Number(ModifyIndex),
    );
    const instances = instancesOf({ Node, Services });
    left.push(...instances);
    if (instances.length > 0 && ++nodes >= MAX_READ_NODES) break;
  }
  return left;
}

/** Omits the entry that Consul's leader keeps for each server. */
export function instancesOf({ Node, Services }: Fields): LeftInstance[] {
  return list(Services).flatMap(({ ID, Service }) =>
    Service === 'consul' ? [] : { node: String(Node), id: String(ID) },
  );
}

export function describeLeft({ id, node }: LeftInstance): string {
  return printable(`${JSON.stringify(id)} on ${node}`);
}

/** One instance at a time: removing the node would also remove what was registered on it here. */
export function removalCommand({ id, node }: LeftInstance): string {
  return `proconsul catalog deregister -node=${shellWord(node)} -service-id=${shellWord(id)}`;
}

export function nodeRemovalCommand(node: string): string {
  return `proconsul catalog deregister -node=${shellWord(node)} -whole-node`;
}

/** Control characters are escaped, because any replacement would name another instance. */
export function shellWord(word: string): string {
  if (/^[\w.:@/-]+$/.test(word)) return word;
  const escaped = (text: string) =>
    `'$'${[...Buffer.from(text)].map((byte) => `\\x${byte.toString(16)}`).join('')}''`;
  return `'${word.replaceAll("'", "'\\''").replace(/\p{Cc}+/gu, escaped)}'`;
}
