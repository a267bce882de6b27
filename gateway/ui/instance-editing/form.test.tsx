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

test.each([
  [[{ isLeader: true, role: 'server', version: '0.10.0', allowsMetaKeys: true }], undefined],
  [[], undefined],
  [[{ isLeader: true, role: 'server', version: '0.10.0' }], 'set extended_meta_keys'],
])('a Meta key with a dot and the agents %j', async (pool, refusal) => {
  const page = await showPage(
    <InstanceForm template={{ Name: 'web', Address: '10.0.0.1', Meta: { 'a.b': 'c' } }} />,
  );
  const response = page.nextResponse;
  Object.defineProperty(page, 'nextResponse', {
    get: () => ({ ...response, text: JSON.stringify(page.calls.at(-1).path.endsWith('/pool') ? pool : []) }),
  });
  await page.submit();
  const written = () =>
    page.calls
      .filter(({ method }) => method === 'PUT')
      .map(({ body }) => JSON.parse(Buffer.from(body).toString()).Meta);
  await eventually(() => (refusal === undefined ? written().length > 0 : page.text().includes(refusal)));
  expect(written()).toEqual(refusal === undefined ? [{ 'a.b': 'c' }] : []);
});
