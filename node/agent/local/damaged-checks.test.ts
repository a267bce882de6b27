import { expect, test } from 'vitest';
import { fileNameOf } from '../../definitions/registration.ts';
import { identifyDamagedChecks, placeholdersFor } from './damaged-checks.ts';

test.each([false, true])('the placeholder of a check is critical (its file is missing: %s)', (isLost) => {
  const [{ check }] = placeholdersFor([{ file: 'checks/1', label: ['up', 'web'], isLost }], new Map());
  expect(check).toMatchObject({ CheckID: 'up', ServiceID: 'web', Status: 'critical' });
});

test("without the manifest, only the catalog's check of a damaged file is kept, and only once", () => {
  const kept = [];
  const state = {
    unlabelledCheckFiles: ['up', 'registered-again', 'of-removed-service'].map(
      (id) => `checks/${fileNameOf(id)}`,
    ),
    service: (id) => (id === 'web' ? {} : undefined),
    check: (id) => (id === 'registered-again' ? {} : undefined),
    serviceRecords: () => [['web', { token: 'secret' }]],
    setCheck: (record) => kept.push(record),
  };
  const catalog = new Map(
    ['up', 'removed-from-a-file', 'registered-again', 'of-removed-service'].map((CheckID) => [
      CheckID,
      { CheckID, Node: 'n1', ServiceID: CheckID.startsWith('of-') ? 'gone' : 'web', Status: 'passing' },
    ]),
  );
  identifyDamagedChecks(state, catalog);
  identifyDamagedChecks(state, catalog);
  expect(kept).toMatchObject([{ token: 'secret', check: { CheckID: 'up', Node: 'n1', Status: 'critical' } }]);
});
