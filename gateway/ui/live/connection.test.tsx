import { expect, test } from 'vitest';
import { ApiError, explain } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { Connection } from './connection.tsx';

const watches = {
  freshness: () => ({ lag: 'stale' }),
  isWriteLate: () => false,
  onLag: () => () => undefined,
  retry: () => undefined,
};

test("a gateway's stored leader means that the cluster cannot be reached", async () => {
  const page = await showPage(<Connection watches={watches} />);
  await page.respond('/v1/status/leader', '10.0.0.1:8300', { isStale: true });
  expect(page.text()).toBe('The cluster cannot be reached.');
});

test.each([
  [
    503,
    'No Consul agent could be reached through this gateway (last error: ECONNREFUSED). Nothing was changed.',
  ],
  [500, 'No known Consul servers'],
])('a cluster that cannot be reached is not called busy: %i %s', (status, message) => {
  expect(explain(new ApiError(status, message))).toMatchObject({
    title: 'The cluster cannot be reached',
    isOutage: true,
  });
});
