import { expect, test } from 'vitest';
import { CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import { Service } from '../pages/service.tsx';
import { showPage } from '../testing/show-page.tsx';

test('the service page explains a mistake beside its instance, until it expires', async () => {
  const page = await showPage(<Service parts={['web']} />);
  const entry = (ID: string) => ({ Node: { Node: 'n1' }, Service: { ID, Service: 'web' }, Checks: [] });
  await page.respond('/v1/health/service/web', [entry('a'), entry('b')]);
  const Mistakes = [{ Text: '<b>bad</b> port' }, { Text: 'replaced', UntilMs: -1 }];
  await page.respond(CATALOG_DEFINITIONS_PATH, [
    { Node: 'n1', Source: 'agent', Mistakes, Definition: { ID: 'b', Name: 'web' } },
  ]);
  expect(page.find('.row').textContent).not.toContain('Likely mistake');
  expect(page.find('.row + .row p').textContent).toBe('Likely mistake <b>bad</b> port');
});
