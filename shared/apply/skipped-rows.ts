/** Decides which rows must not be applied because of what is registered, and which instances they keep. */

import { defaultPort } from '../catalog/service-ports.ts';
import { quoted } from '../instances/passwords.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { EmptyTarget, UnreadableRow } from './input.ts';
import { idKey, type RegisteredInstance } from './registry.ts';
import { rowOf } from './row.ts';
import { derivedId, NO_HOST, netboxDevice, shownId } from './scrape-target.ts';
import { looksLikeHost } from './tables/content.ts';

/** Equal for two registrations of the same thing. Several pages or scrapes of one port differ. '' without an address. */
export function endpointKey(definition: ServiceDefinition): string {
  const { name, address, port, meta } = rowOf(definition);
  const request = Object.entries(meta).filter(
    ([key]) => key === PROBE_TARGET_KEY || /^__(param_|metrics_path__$)/.test(key),
  );
  return address && JSON.stringify([name.toLowerCase(), address.toLowerCase(), port, request.sort()]);
}

/**
 * `TBD` is a valid host name, so only its effect tells it from `nas`.
 *
 * @param displaced the instance that the row changes, or else its `possibleOrigins`
 */
export function placeholderProblem(
  address: string,
  displaced: Iterable<RegisteredInstance>,
): string | undefined {
  const isWord = address !== '' && !/\d/.test(address) && !looksLikeHost(address);
  if (!isWord && address !== NO_HOST) return undefined;
  const real = [...displaced].find(
    ({ Definition: { Address = '' } }) => Address !== NO_HOST && looksLikeHost(Address),
  )?.Definition;
  return (
    real &&
    `${isWord ? quoted(address) : 'a target without a valid address'} may be a placeholder, and would replace ${quoted(shownId(real))}; if it is intended, confirm it in a run without -yes and -every`
  );
}

/** The pruned instances whose row this one may be, with another address. It would have kept its service or its port. */
export function* possibleOrigins(
  name: string,
  port: number,
  pruned: Iterable<RegisteredInstance>,
): Generator<RegisteredInstance> {
  for (const instance of pruned) {
    const { Definition } = instance;
    if (
      port === 0 ||
      port === defaultPort(Definition) ||
      name.toLowerCase() === Definition.Name.toLowerCase()
    )
      yield instance;
  }
}

/** The empty targets that may stand for a missing instance, with its ID if that is known. NetBox allows unnamed devices. */
export function emptiedTargets(
  targets: readonly EmptyTarget[],
  missing: readonly RegisteredInstance[],
): { location: string; id?: string }[] {
  const byDevice = Map.groupBy(missing, ({ Definition }) => netboxDevice(Definition.Meta));
  return targets.flatMap(({ location, device }) => {
    if (device === '') return missing.length > 0 ? { location } : [];
    return (byDevice.get(device) ?? []).map((each) => ({ location, id: idKey(each) }));
  });
}

/**
 * @param missing the owner's instances whose IDs no readable row has
 * @returns those that no unreadable row stands for either, and whether that is certain
 */
export function unclaimed(
  missing: readonly RegisteredInstance[],
  unreadable: readonly UnreadableRow[],
  isRegistered: (id: string) => boolean,
): { missing: RegisteredInstance[]; isCertain: boolean } {
  const ids = new Set(unreadable.map(({ id }) => id?.toLowerCase()));
  const unknown = unreadable.filter(({ id }) => id === undefined || !isRegistered(id));
  const addresses = new Set(unknown.map(({ address }) => address?.toLowerCase() || undefined));
  const addressOf = ({ Definition }: RegisteredInstance): string => Definition.Address?.toLowerCase() ?? '';
  const known = new Set(missing.map(addressOf));
  // A row whose address was edited may be that of any missing instance.
  const mayHaveMoved = ({ address = '', isIdStable }: UnreadableRow): boolean =>
    !isIdStable && known.size > 0 && !known.has(address.toLowerCase());
  return {
    // A target that its reader refuses is not numbered, so it may be any repetition of its ID.
    missing: missing.filter(
      (each) =>
        !ids.has(idKey(each)) && !ids.has(derivedId(each.Definition)) && !addresses.has(addressOf(each)),
    ),
    isCertain: !addresses.has(undefined) && !unknown.some(mayHaveMoved),
  };
}
