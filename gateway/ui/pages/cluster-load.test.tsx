import { expect, test } from 'vitest';
import { ApiError } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { ClusterLoadLists } from './cluster-load.tsx';

const PATH = '/v1/operator/load';

test('lists callers and prefixes, and never shows a failure as an empty list', async () => {
  const page = await showPage(<ClusterLoadLists ifDenied={<p>Denied</p>} />);
  const usage = { RequestsPerSecond: 900, BytesPerSecond: 2500, Watchers: 7, Delayed: 3 };
  await page.respond(PATH, {
    Tokens: [{ Accessor: 'a1', Description: '<b>batch</b>', Addresses: ['10.0.0.9'], ...usage }],
    Addresses: [{ Address: '10.0.0.9', ...usage }],
    Prefixes: [{ Prefix: 'jobs/', Keys: 2, Bytes: 4000 }],
    Gaps: ['A gap.'],
  });
  expect(page.text()).toMatch(
    /a1 900.0 2.5 7 3 10.0.0.9 <b>batch<\/b> .* 10.0.0.9 900.0 .* jobs\/ 2 4.0 Callers are .* minute. A gap.$/,
  );
  await page.respond(PATH, undefined);
  expect(page.text()).toMatch(/^The load could not be read/);
  await page.fail(PATH, new ApiError(500, 'No cluster leader'));
  expect(page.text()).toBe('The load could not be read: no cluster leader.');
  await page.fail(PATH, new ApiError(403, 'Permission denied'));
  expect(page.text()).toBe('Denied');
});
