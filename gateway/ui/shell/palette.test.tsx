import { expect, test } from 'vitest';
import { showPage } from '../testing/show-page.tsx';
import { Palette } from './palette.tsx';

test.each([
  [true, 'No results among what your token may read.'],
  [false, 'No results.'],
])('with ACLs %s, a search without matches says: %s', async (ACLsEnabled, expected) => {
  const page = await showPage(<Palette close={() => undefined} />);
  await page.type('input', 'payments');
  await page.respond('/v1/agent/self', { DebugConfig: { ACLsEnabled } });
  for (const path of ['catalog/services', 'catalog/nodes', 'internal/proconsul/definitions', 'kv/'])
    await page.respond(`/v1/${path}`, []);
  expect(page.text()).toBe(expected);
});
