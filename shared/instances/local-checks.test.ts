import { expect, test } from 'vitest';
import { probesLocalhost } from './local-checks.ts';

test.each([
  [{ HTTP: 'http://localhost/health' }, true],
  [{ HTTP: 'HTTPS://user:pass@127.0.0.2:8443' }, true],
  [{ TCP: '[::1]:22' }, true],
  [{ UDP: ':53' }, true],
  [{ GRPC: '0.0.0.0:9000/api' }, true],
  [{ HTTP: 'http://localhost.example/' }, false],
  [{ HTTP: 'http://10.0.0.1/user@localhost' }, false],
  [{ TCP: '127.example:80' }, false],
  [{}, false],
])('%j probes localhost: %s', (check, expected) => {
  expect(probesLocalhost(check)).toBe(expected);
});
