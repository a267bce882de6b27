/** Finds the lookups that cannot succeed: those of unknown names, and those of services without a healthy instance. */

import { CONSUMERS_PATH, callersText, failureText } from '../../../../shared/consumers/describe.ts';
import { removalText, removedInUse, undoCommand } from '../../../../shared/consumers/removed-services.ts';
import { closestName } from '../../../../shared/formats/closest-name.ts';
import { absenceOf } from '../../../../shared/model/api/support.ts';
import type { ConsumerList, ServiceHealth } from '../../../../shared/model/consumers.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import type { FailingLookups } from './facts.ts';
import type { FindingKind } from './finding.ts';

const MAX_LISTED = 10;

export const CONSUMERS_DOWN: FindingKind = {
  name: 'consumers-without-instance',
  severity: 'warning',
  when: 'A service was looked up in the last ten minutes, but none of its instances is healthy.',
  remedy: '`proconsul history SERVICE` shows what failed, and `proconsul consumers SERVICE` who is affected.',
  find: ({ failingLookups }) => failingLookups?.down ?? [],
};

export const UNKNOWN_NAME: FindingKind = {
  name: 'unknown-service',
  severity: 'warning',
  when: 'A name was looked up in the last ten minutes, but no service has it. The closest registered name is suggested.',
  remedy: 'Correct the name in the client that `proconsul consumers NAME` shows, or register the service.',
  find: ({ failingLookups }) => failingLookups?.unknown ?? [],
};

/**
 * Both reads are filtered by the token, so no message names a service that it cannot read.
 *
 * @param down the services that are down, whose names are right even if they have been removed
 */
export async function readFailingLookups(
  client: ApiClient,
  down: readonly string[],
): Promise<FailingLookups> {
  const list = await client.get<ConsumerList>(CONSUMERS_PATH).catch((error: unknown) => {
    throw absenceOf(error) === undefined ? new Error(failureText(error)) : error;
  });
  const active = Map.groupBy(
    list.Dependencies.filter(({ IsActive }) => IsActive),
    ({ Service }) => Service,
  );
  const inState = (health: ServiceHealth) =>
    list.Services.flatMap(({ Name, Health }) =>
      (down.includes(Name) ? 'critical' : Health) === health && active.has(Name) ? Name : [],
    );
  const describe = (names: readonly string[], problem: (name: string) => string) => [
    ...names.slice(0, MAX_LISTED).map((name) => {
      const callers = callersText(active.get(name) ?? []);
      return printable(`${JSON.stringify(name)} ${problem(name)}, but is looked up by ${callers}`);
    }),
    ...(names.length > MAX_LISTED ? [`and ${names.length - MAX_LISTED} more`] : []),
  ];
  const removed = removedInUse(list).filter(({ Service }) => !down.includes(Service));
  const missing = inState('missing').filter((name) => !removed.some(({ Service }) => Service === name));
  const registered =
    missing.length === 0 ? [] : Object.keys(await client.get<object>('/v1/catalog/services'));
  return {
    down: describe(inState('critical'), () => 'has no healthy instance'),
    removed: removed.map((each) =>
      printable(
        `${JSON.stringify(each.Service)} ${removalText(each, `${each.Time.slice(0, 19)}Z`)}. Register it again, or see what \`${undoCommand(each)}\` can restore`,
      ),
    ),
    unknown: describe(missing, (name) => {
      const closest = closestName(name, registered);
      return `is not registered${closest === undefined ? '' : ` (the closest name is ${JSON.stringify(closest)})`}`;
    }),
  };
}
