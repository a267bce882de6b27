/** A lookup: the service or prepared query that a client has asked for. */

import type { Operation } from '../model/api/operation.ts';
import type { ReportedLookup } from '../model/consumers.ts';

export type Subject = Readonly<Pick<ReportedLookup, 'kind' | 'name' | 'datacenter'>>;

export interface Client extends Readonly<Pick<ReportedLookup, 'protocol' | 'address'>> {
  /** The secret, which never leaves the process. */
  readonly token: string;
}

/** @returns the name in a decoded path that starts like the operation's route, or '' if the rest differs */
export function nameIn({ route }: Pick<Operation, 'route'>, path: string): string {
  const start = route.indexOf('*');
  if (start === route.length - 1) return path.slice(start);
  const suffix = route.slice(start + 1);
  return path.endsWith(suffix) ? path.slice(start, -suffix.length) : '';
}
