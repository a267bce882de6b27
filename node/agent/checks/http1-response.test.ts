import { expect, it } from 'vitest';
import { Http1ResponseParser, MAX_HEAD_BYTES } from './http1-response.ts';

function parse(text: string, chunkSize = text.length, method = 'GET') {
  const seen = { status: '', body: '', isComplete: false };
  const parser = new Http1ResponseParser(method, {
    head({ status }) {
      seen.status = status;
      return true;
    },
    body(chunk) {
      seen.body += Buffer.from(chunk).toString('latin1');
    },
  });
  for (let at = 0; at < text.length; at += chunkSize)
    seen.isComplete = parser.push(Buffer.from(text.slice(at, at + chunkSize), 'latin1'));
  return seen;
}

const OK = 'HTTP/1.1 200 OK\r\n';
const CHUNKED = `${OK}Transfer-Encoding: chunked\r\n`;

it.each([
  ['bare line feeds', 'HTTP/1.0 200 OK\n\nok', false],
  ['a folded length', `${OK}Content-Length:\r\n 2\r\n\r\nokay`, true],
  ['a length and chunks', `${CHUNKED}Content-Length: 1\r\n\r\n1;a\r\no\r\n1\r\nk\r\n0\r\n`, true],
  ['an informational response', `HTTP/1.1 103 Hints\r\nContent-Length: 1\r\n\r\n${OK}\r\nok`, false],
  ['a malformed chunk', `${CHUNKED}\r\n2\r\nok\r\nzz\r\n`, true],
  ['an endless chunk size', `${CHUNKED}\r\n2\r\nok\r\n${'0'.repeat(5000)}`, true],
])('a response with %s is read, however it is split', (_, text, isComplete) => {
  for (const size of [1, 2, 7, text.length])
    expect(parse(text, size)).toEqual({ status: '200 OK', body: 'ok', isComplete });
});

it('a response without a body is complete while the connection is open', () => {
  expect(parse(`${OK}Content-Length: 9\r\n\r\n`, 1, 'HEAD').isComplete).toBe(true);
  for (const text of ['HTTP/1.1 204\r\n\r\n', `${OK}Content-Length: 0\r\n\r\n`])
    expect(parse(text).isComplete).toBe(true);
});

it.each([
  ['one line', `${OK}X: `, 'a'],
  ['folded lines', `${OK}X: a\n`, ' aaaaaaaaaaaaaaaaaaaa\n'],
  ['informational responses', '', 'HTTP/1.1 100 Continue\n\n'],
])('an endless head of %s is refused', (_, start, repeated) => {
  const text = start + repeated.repeat(MAX_HEAD_BYTES / repeated.length + 1);
  expect(() => parse(text, 65_536)).toThrow('response headers exceeded 1048576 bytes');
});

it('an error quotes only the start of the line', () => {
  expect(() => parse(`${'a'.repeat(5000)}\n`)).toThrow(/malformed HTTP response "a{80}"$/);
});
