import { expect, test } from 'vitest';
import { healthChanges } from './health-changes.ts';

test('a new reason does not restart the time since which a check is critical', () => {
  const subject = {
    Kind: 'health',
    Action: 'changed',
    Node: 'n',
    Service: 'web',
    ServiceID: 'w',
    CheckID: 'c',
  };
  const entry = (Index, From) => ({
    ...subject,
    Index,
    Time: new Date(Index).toISOString(),
    From,
    To: 'critical',
  });
  const onset = (...entries) =>
    healthChanges(entries, []).ofCheck({ node: 'n', id: 'c', serviceId: 'w' }, 'status');
  expect(onset(entry(2, 'critical'), entry(1, 'passing'))).toEqual({ timeMs: 1, isBefore: false });
  expect(onset(entry(2, 'critical'))).toEqual({ timeMs: 2, isBefore: true });
});
