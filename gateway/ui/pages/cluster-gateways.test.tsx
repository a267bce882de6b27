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
  expect(page.text()).toMatch(/could not be determined: .*0\.7\.0/);
  await page.fail(CONDITIONS_PATH, new ApiError(500, 'No cluster leader'));
  expect(page.text()).toMatch(/could not be determined: No cluster leader/);
  await page.fail(CONDITIONS_PATH, new ApiError(403, 'Permission denied'));
  expect(page.text()).toBe('Denied');
});

test('the Overview names rejected tokens, even without its other data', async () => {
  const page = await showPage(<Overview />);
  const kinds = ['token-rejected', 'dns-token-rejected', 'certificate-ends'];
  await page.respond(
    CONDITIONS_PATH,
    kinds.map((Kind) => ({ Kind, Gateway: 'a' })),
  );
  expect(page.text()).toMatch(/reject its GATEWAY_TOKEN .* reject its GATEWAY_DNS_TOKEN/);
  expect(page.text()).not.toContain('certificate');
  await page.fail(CONDITIONS_PATH, new ApiError(500, 'No cluster leader'));
  expect(page.text()).not.toContain('reject');
});
