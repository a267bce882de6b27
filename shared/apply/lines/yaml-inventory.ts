/** Converts an Ansible YAML inventory to the lines of its INI form. Messages quote nothing, because variables may be secrets. */

import { DocumentError, type Node } from '../documents/node.ts';
import type { TableRow } from '../tables/cells.ts';
import { USED_VARIABLE } from './inventory-hosts.ts';

/** The sections of `apply`'s own documents, in which a key may be named `hosts`. */
const OWN_SECTION = /^(services?$|keys$|x-)/i;

export function looksLikeYamlInventory(text: string): boolean {
  return /^[\w.-]+:[ \t]*(#.*)?\n([ \t]*(#.*)?\n){0,100} +(hosts|children|vars):/m.test(text);
}

/** @returns undefined unless the documents are an inventory @throws DocumentError */
export function yamlInventoryRows(documents: readonly Node[]): TableRow[] | undefined {
  const [first, second] = documents.filter(({ kind }) => kind !== 'null');
  const groups = first?.kind === 'map' ? first.items : [];
  const hasMembers = ({ name, items }: Node): boolean =>
    !OWN_SECTION.test(name) && items.some((item) => /^(hosts|children)$/.test(item.name));
  if (!groups.every(isMap) || !groups.some(hasMembers)) return undefined;
  // `elasticsearch: {hosts: HOST}` is also an application's setting.
  const isCertain = (group: Node): boolean =>
    hasMembers(
      group.name === 'all' ? group : { ...group, items: group.items.filter(({ kind }) => kind !== 'text') },
    );
  if (!groups.some(isCertain))
    throw new DocumentError(
      groups.find(hasMembers)?.line ?? 1,
      'if this is an Ansible inventory, write each entry as "NAME:" on its own line; settings belong under "keys"',
    );
  if (second) throw new DocumentError(second.line, 'an Ansible inventory has one document; remove "---"');
  return groups.flatMap((group) => [...groupRows(group)]);
}

function* groupRows(group: Node): Generator<TableRow> {
  const { name } = group;
  if (!/^[^\s:\]]+$/.test(name))
    throw new DocumentError(group.line, 'a group name cannot have spaces, colons or brackets');
  yield rowAt(group, `[${name}]`);
  for (const section of itemsOf(group)) {
    if (!/^(hosts|children|vars)$/.test(section.name))
      throw new DocumentError(
        section.line,
        'a group of an Ansible inventory has only "hosts", "children" and "vars"',
      );
    yield rowAt(section, `[${name}:${section.name}]`);
    if (section.name === 'vars') for (const each of assignmentsOf(section)) yield rowAt(section, each);
    else if (section.name === 'hosts')
      for (const host of membersOf(section)) yield rowAt(host, joinWords(host.name, ...assignmentsOf(host)));
    else {
      for (const child of membersOf(section)) yield rowAt(child, joinWords(child.name));
      for (const child of membersOf(section)) yield* groupRows(child);
    }
  }
}

/** Ansible accepts a single name in place of a map. */
function membersOf(section: Node): readonly Node[] {
  // YAML joins names that lack their colons into one text.
  const isOneName = section.kind === 'text' && !/[\s,]/.test(section.text);
  return isOneName ? [{ ...section, kind: 'null', name: section.text }] : itemsOf(section);
}

function assignmentsOf(variables: Node): string[] {
  return itemsOf(variables)
    .map(({ name, text }) => `${name}=${text}`)
    .filter((assignment) => USED_VARIABLE.test(assignment));
}

function itemsOf(node: Node): readonly Node[] {
  if (isMap(node)) return node.items;
  throw new DocumentError(
    node.line,
    'in an Ansible inventory, this must be a map; write each entry as "NAME:" on its own line, without "-"',
  );
}

const isMap = ({ kind }: Node): boolean => kind === 'map' || kind === 'null';
const rowAt = ({ line }: Node, text: string): TableRow => ({ number: line, cells: [text], isMarked: false });
const joinWords = (...words: string[]): string =>
  words.map((word) => word.replace(/[\s"'\\#]|^\[/g, '\\$&')).join(' ');
