/** A service, key or mistake that has been found in a document but not decoded yet. */

import type { InputBuilder } from '../input.ts';
import type { TableOptions } from '../tables/options.ts';
import type { Node } from './node.ts';

export interface DocumentFile {
  readonly name: string;
  readonly format: 'json' | 'yaml' | 'hcl';
}

export interface EntryDefaults extends Pick<TableOptions, 'allowsCredentials' | 'check' | 'columns'> {
  /** Names targets that have no `job` label; '' uses the file's name. */
  readonly service: string;
  /** For services and targets without a port; 0 for none. */
  readonly port: number;
}

/** Decodes the entry into `input`. */
export type Entry = (input: InputBuilder, defaults: EntryDefaults) => void;

/** `registry.yaml, line 12, service 3`. The label locates an entry in JSON that is all on one line. */
export function locationOf({ name }: DocumentFile, { line }: Node, label: string): string {
  return `${name}, line ${line}${label && `, ${label}`}`;
}

export function problemAt(file: DocumentFile, node: Node, label: string, message: string): Entry {
  return ({ problems }) => problems.push(`${locationOf(file, node, label)}: ${message}`);
}
