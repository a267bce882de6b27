/** The namespace and admin partition of a request to Consul Enterprise. */

import { type HeaderList, headerOf } from './message.ts';
import { queryValue } from './target.ts';

/** An empty name is not the same as `default`: the agent then takes it from the token. */
export interface Tenancy {
  readonly namespace: string;
  readonly partition: string;
}

/** A query parameter overrides its header. */
export function tenancyOf(target: string, headers: HeaderList): Tenancy {
  const at = target.indexOf('?');
  const query = at === -1 ? '' : target.slice(at + 1);
  return {
    namespace: queryValue(query, 'ns') || headerOf(headers, 'x-consul-namespace') || '',
    partition: queryValue(query, 'partition') || headerOf(headers, 'x-consul-partition') || '',
  };
}

/** The encoded query parameters that select it, joined with `&`. Empty if it names nothing. Also serves as a cache key. */
export function tenancyQuery({ namespace, partition }: Tenancy): string {
  const ns = namespace && `ns=${encodeURIComponent(namespace.toWellFormed())}`;
  const admin = partition && `partition=${encodeURIComponent(partition.toWellFormed())}`;
  return ns && admin ? `${ns}&${admin}` : ns || admin;
}
