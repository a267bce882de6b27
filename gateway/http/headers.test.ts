import { expect, test } from 'vitest';
import { isFromBrowser } from '../../shared/http/cross-origin.ts';
import { requestHeaders } from './headers.ts';
import { headerOf } from './message.ts';

test('an agent does not take a request that the gateway forwards for that of a browser', () => {
  const forwarded = requestHeaders(
    ['User-Agent', 'Mozilla/5.0', 'Sec-Fetch-Site', 'same-origin'],
    '192.0.2.1',
  );
  expect(isFromBrowser((name) => headerOf(forwarded, name))).toBe(false);
  expect(headerOf(forwarded, 'user-agent')).toContain('Mozilla/5.0');
});
