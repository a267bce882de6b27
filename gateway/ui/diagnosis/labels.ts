/** Labels: the Meta values and tags of an instance, and the Meta values of its node. */

import { type Fields, record, records, stringList, text } from '../model.ts';

/** `zone=eu-1c`, `tag canary` or `node rack=7`. */
export type Label = string;

export interface LabelledInstance {
  readonly id: string;
  readonly service: string;
  /** Empty for a floating service, which does not run on the node that checks it. */
  readonly node: string;
  /** Its node, or the address of an instance without an agent of its own. */
  readonly host: string;
  readonly port: number;
  readonly labels: readonly Label[];
  readonly isHealthy: boolean;
}

/** Parses the responses of `/v1/internal/proconsul/definitions` and `/v1/catalog/nodes`. */
export function readLabelled(definitions: unknown, nodes: unknown): LabelledInstance[] {
  const ofNode = new Map(
    records(nodes).map((row) => [row.Node, labelsOf(row).map((label) => `node ${label}`)]),
  );
  // Without its node, the token cannot see an instance's failures.
  return records(definitions)
    .filter(({ Node }) => Node !== '')
    .map(({ Definition, Node, Source, State }) => {
      const definition = record(Definition);
      const node = Source === 'floating' ? '' : text(Node);
      return {
        id: text(definition.ID) || text(definition.Name),
        service: text(definition.Name),
        node,
        host: (Source !== 'agent' && text(definition.Address)) || node,
        port: Number(definition.Port ?? 0),
        labels: [...labelsOf(definition), ...(ofNode.get(node) ?? [])],
        isHealthy: State === 'passing',
      };
    });
}

export function labelsOf({ Meta, Tags }: Fields): Label[] {
  return [
    ...Object.entries(record(Meta)).flatMap(([key, value]) => (value === '' ? [] : `${key}=${text(value)}`)),
    ...new Set(stringList(Tags).map((tag) => `tag ${tag}`)),
  ];
}

/** A tag without `=` has the key `tag`. */
export function splitLabel(label: Label): [key: string, value: string] {
  const at = label.indexOf(label.includes('=') ? '=' : ' ');
  return [label.slice(0, at), label.slice(at + 1)];
}

const VERSION_KEY = /version|release|revision|build|commit|image|(?:^|[ _-])(?:sha|ver|rev)$/i;
const VERSION_VALUE = /^(?:v\d+(?:\.\d+)*|\d+\.\d+\.\d+)(?:$|[-+])|^canary$/;

export function isVersion(label: Label): boolean {
  const [key, value] = splitLabel(label);
  return !key.startsWith('node ') && (VERSION_KEY.test(key) || VERSION_VALUE.test(value));
}

export function isZone(label: Label): boolean {
  return /zone|region|(?:^|[ _-])(?:az|dc|site)$/i.test(splitLabel(label)[0]);
}
