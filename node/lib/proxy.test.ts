import { expect, test } from 'vitest';
import { proxyFor } from './proxy.ts';

test.each([
  ['https://a.example', '', true],
  ['http://a.example', '', false],
  ['https://localhost', '', false],
  ['https://127.0.0.2', '', false],
  ['https://[::1]', '', false],
  ['https://a.example', '*', false],
  ['https://b.a.example', 'x, A.example', false],
  ['https://ba.example', 'a.example', true],
  ['https://a.example', '.a.example', true],
  ['https://b.a.example', '*.a.example', false],
  ['https://a.example', 'a.example:443', false],
  ['https://a.example:9000', 'a.example:443', true],
  ['https://10.96.0.1', '10.96.0.0/12', false],
  ['https://10.1.0.1', '10.96.0.0/12,10.0.0.0/99,fd00::/8', true],
  ['https://[fd00::1]', 'fd00::/8', false],
  ['https://[fd00::1]', '[fd00::1]:443', false],
])('%s with no_proxy=%s uses HTTPS_PROXY: %s', (url, no_proxy, isProxied) => {
  const proxy = proxyFor(new URL(url), { HTTPS_PROXY: 'proxy:3128', no_proxy });
  expect(proxy?.href).toBe(isProxied ? 'http://proxy:3128/' : undefined);
});
