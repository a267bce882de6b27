/** Recognizes the clients that watch nearly every service, such as Prometheus, and so depend on none in particular. */

import type { ReportedLookup } from '../../../../shared/model/consumers.ts';
import type { Steps } from '../../../lib/steps.ts';
import { ALL } from '../../../state/collections/ordered-map.ts';
import type { Tables } from '../../../state/tables.ts';

const MIN_SHARE = 0.8;
/** An application may need all of fewer services. */
const MIN_WATCHED = 5;

interface Lookups {
  readonly lookup: ReportedLookup;
  readonly service: string;
  readonly hasWatched: boolean;
}

/** @returns a function that tells whether a lookup came from a monitor */
export function* findMonitors(
  records: readonly Lookups[],
  tables: Tables,
): Steps<(lookup: ReportedLookup) => boolean> {
  const registered = new Set<string>();
  yield* tables.serviceTags.scanInSteps(ALL, ({ name }) => void registered.add(name));
  const clients = new Map<string, { readonly read: Set<string>; readonly watched: Set<string> }>();
  for (const { hasWatched, lookup, service } of records) {
    yield;
    // A DNS forwarder, or an unknown address, stands for many clients.
    if (!registered.has(service) || lookup.address === '' || ['dns', 'doh'].includes(lookup.protocol))
      continue;
    const client = clients.get(clientOf(lookup)) ?? { read: new Set(), watched: new Set() };
    clients.set(clientOf(lookup), client);
    client.read.add(service);
    if (hasWatched || lookup.protocol === 'prometheus') client.watched.add(service);
  }
  return (lookup) => {
    const client = clients.get(clientOf(lookup));
    if (client === undefined || client.read.size < MIN_SHARE * registered.size) return false;
    // The servers' own service is of interest only to a client that follows the whole catalog.
    if (client.read.has('consul') && client.read.size > 2) return true;
    // A watcher that pauses between its queries is not always open at the time of a report.
    return client.watched.size >= Math.max(MIN_WATCHED, client.read.size / 2);
  };
}

function clientOf({ accessor, address, protocol }: ReportedLookup): string {
  return `${protocol} ${address} ${accessor}`;
}
