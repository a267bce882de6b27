import { expect, test } from 'vitest';
import { isNewReason } from './reason-key.ts';

const http = (status, body) => `HTTP GET http://10.0.0.1/health: ${status} Output: ${body}`;
const json = (timestamp, message) =>
  http('500 Internal Server Error', JSON.stringify({ timestamp, message }));

test.each([
  ['Get "https://a/": context deadline exceeded', 'Get "https://a/": x509: certificate has expired', true],
  [http('500 Internal Server Error', 'no'), http('503 Service Unavailable', 'no'), true],
  [json(1, 'disk full'), json(1, 'no such column'), true],
  ['диск заполнен', 'нет соединения', true],
  [json(1, 'disk full'), json(2, 'disk full'), false],
  ['read tcp 10.0.0.1:4001->10.0.0.2:80: reset', 'read tcp [fe::a]:4002->[fe::b]:80: reset', false],
  ['250 jobs waited 1.5s', '1,251 jobs waited 900ms', false],
  ['failed, requestId=QwErTy deadbeef', 'failed, requestId=AsDfGh 0eadbeef', false],
  ['disk full\nsda', 'disk full\nsdb', false],
  ['timeout', 'timeout\nObserved by n2', false],
  ['', 'disk full', false],
])('%j, then %j: %s', (before, after, expected) => {
  expect(isNewReason(before, after)).toBe(expected);
});
