import { expect, test } from 'vitest';
import { failureReason, isUnreachable, outputSummary, probedHost } from './output-summary.ts';

const HTTP = 'HTTP GET http://10.0.0.7:8080/health?full=1:';
const GET = 'Get "http://10.0.0.7:8080/health":';
const REFUSED = 'dial tcp 10.0.0.7:8080: connect: connection refused';
const NOTE = '\nObserved by client1 and client2.';

test.each([
  [`${HTTP} 503 Service Unavailable Output: disk full${NOTE}`, '503: disk full'],
  [`${HTTP} 503 Service Unavailable Output: \r\ndisk full\r\nat line 3`, '503: disk full'],
  [`${HTTP} 503 Service Unavailable Output:${NOTE}`, '503 Service Unavailable'],
  [`${HTTP} 404 Not Found Output: Not Found`, '404 Not Found'],
  [`${HTTP} 500  Output: {"status":"DOWN"}`, '500: {"status":"DOWN"}'],
  [`${HTTP} 500 Oops Output: {\n  "error": "Oops",\n  "message": "disk full"\n}`, '500: disk full'],
  [`${HTTP} 500 Oops Output: {`, '500 Oops'],
  [`${HTTP} 502 Bad Gateway Output: <html>\n<head><title>502 Bad Gateway</title>`, '502 Bad Gateway'],
  [`${HTTP} 503 Service Unavailable Output: ${REFUSED}`, `503: ${REFUSED}`],
  [`${GET} EOF`, 'EOF'],
  [
    `${GET} read tcp 10.0.0.1:4242->10.0.0.7:8080: read: connection reset by peer`,
    'connection reset by peer',
  ],
  [`${GET} x509: certificate signed by unknown authority`, 'x509: certificate signed by unknown authority'],
  ['gRPC 10.0.0.7:8080/web serving status: NOT_SERVING', 'NOT_SERVING'],
  ['rpc error: code = NotFound desc = unknown service', 'NotFound: unknown service'],
  ['TTL expired (last output before timeout follows): alive', 'TTL expired'],
  [`Aliased check "db" failing: ${HTTP} 503 Service Unavailable Output: disk full`, '503: disk full'],
  ['Aliased check "db" failing: ', 'Aliased check "db" failing:'],
  ['Captured 4096 of 9000 bytes\n...\nno space left', 'no space left'],
  [`\npostgres: ${REFUSED}\nat line 3`, `postgres: ${REFUSED}`],
  [NOTE, ''],
])('the reason in %j is %j, and says nothing about the host', (output, reason) => {
  expect([failureReason(output), isUnreachable(output)]).toEqual([reason, false]);
});

test.each([
  [`${GET} ${REFUSED}${NOTE}`, 'connection refused', '10.0.0.7'],
  [`Get http://user:***@web.example/: ${REFUSED}`, 'connection refused', 'web.example'],
  [
    `${GET} context deadline exceeded (Client.Timeout exceeded while awaiting headers)`,
    'timeout',
    '10.0.0.7',
  ],
  [
    `${GET} dial tcp 10.0.0.7:8080: i/o timeout (Client.Timeout exceeded while awaiting headers)`,
    'timeout',
    '10.0.0.7',
  ],
  ['Get "http://web": dial tcp: lookup web: i/o timeout', 'name resolution timed out', 'web'],
  ['Get "http://web": dial tcp: lookup web on 127.0.0.53:53: no such host', 'no such host', 'web'],
  ['dial tcp [fd00::7]:80: connect: no route to host', 'no route to host', '[fd00::7]'],
  ['dial tcp 10.0.0.7:80: i/o timeout', 'timeout', '10.0.0.7'],
  [`Failed to dial to 10.0.0.7:8080: ${REFUSED}`, 'connection refused', '10.0.0.7'],
  [
    `rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing ${REFUSED}"`,
    'connection refused',
    '10.0.0.7',
  ],
])('%j is %j from the unreachable host %s', (output, reason, host) => {
  for (const text of [output, outputSummary(output)])
    expect([failureReason(text), probedHost(text), isUnreachable(text)]).toEqual([reason, host, true]);
});

test.each([`${HTTP} 200 OK Output: `, 'TCP connect 10.0.0.7:80: Success', 'gRPC check 10.0.0.7:80: success'])(
  '%j names its host',
  (output) => expect(probedHost(output)).toBe('10.0.0.7'),
);

const BODY = {
  timestamp: '2026-03-12',
  error: 'Oops',
  trace: 'x'.repeat(300),
  message: 'no column "vat_rate"',
};

test.each([
  ['a long body', `${HTTP} 500 Oops Output: ${JSON.stringify(BODY)}${NOTE}`, '500: '],
  ['an indented body', `${HTTP} 500 Oops Output: ${JSON.stringify(BODY, null, 2)}`, '500: '],
  ['a long URL', `HTTP GET http://web/${'a'.repeat(300)}: 500 Oops Output: ${JSON.stringify(BODY)}`, '500: '],
  ['a script’s JSON', JSON.stringify(BODY, null, 2), ''],
])('the summary of %s keeps the unescaped reason', (_, output, status) => {
  for (const text of [output, outputSummary(output)]) expect(failureReason(text)).toBe(status + BODY.message);
});
