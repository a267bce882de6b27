import { expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { ApiError } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { InstanceForm } from './form.tsx';

test.each([
  [403, 'Permission denied', 'Not saved'],
  [502, 'The connection closed before a response arrived.', 'Possibly not saved'],
])('a registration that gets %i %s is shown as "%s"', async (status, text, title) => {
  const page = await showPage(<InstanceForm template={{ Name: 'web', Address: '10.0.0.1', Port: 80 }} />);
  const empty = { ...page.nextResponse, text: '[]' };
  Object.defineProperty(page, 'nextResponse', {
    get: () => (page.calls.at(-1).method === 'PUT' ? new ApiError(status, text) : empty),
  });
  await page.submit();
  await eventually(() => page.text().includes(text));
  expect(page.text()).toContain(title);
});
