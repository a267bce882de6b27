import { expect, test } from 'vitest';
import { CONDITIONS_PATH } from '../../../shared/model/member-report.ts';
import { ApiError } from '../api.ts';
import { showPage } from '../testing/show-page.tsx';
import { GatewayConditions } from './cluster-gateways.tsx';
import { Overview } from './overview.tsx';

test('lists each condition with its remedy, and never shows a failure as an empty list', async () => {
  const page = await showPage(<GatewayConditions ifDenied={<p>Denied</p>} />);
  await page.respond(CONDITIONS_PATH, [
    { Kind: 'certificate-ends', Gateway: 'a' },
    { Kind: 'later', Gateway: 'b' },
  ]);
  expect(page.text()).toMatch(
    /a : a certificate expires within 30 days Run proconsul tls renew .* b : it reports later/,
  );
  await page.respond(CONDITIONS_PATH, []);
  expect(page.text()).toBe('No gateway reports a problem.');
  await page.respond(CONDITIONS_PATH, undefined);
  expect(page.text()).toMatch(/gateways could not be read/);
  await page.fail(CONDITIONS_PATH, new ApiError(500, 'No cluster leader'));
  expect(page.text()).toMatch(/could not be read: no cluster leader/);
  await page.fail(CONDITIONS_PATH, new ApiError(403, 'Permission denied'));
  expect(page.text()).toBe('Denied');
});

test('the Overview reports rejected tokens, even without its other data', async () => {
  const page = await showPage(<Overview />);
  for (const Kind of ['certificate-ends', 'token-rejected', 'dns-token-rejected']) {
    await page.respond(CONDITIONS_PATH, [{ Kind, Gateway: 'a' }]);
    expect(page.text().includes("reject a gateway's own token")).toBe(Kind !== 'certificate-ends');
  }
  await page.fail(CONDITIONS_PATH, new ApiError(500, 'No cluster leader'));
  expect(page.text()).not.toContain('reject');
});
