/** Seeded checks on which every Consul release agrees, each a mix of the irregularities that real services show. */

import { gzipSync } from 'node:zlib';
import type { Dice } from '../../../fuzz/dice.ts';
import type { Ports, Scripted } from './targets.ts';

export interface Scenario {
  /** The check's fields in the agent API. */
  readonly check: Readonly<Record<string, unknown>>;
  /** Responses by request target. */
  readonly script?: Readonly<Record<string, Scripted>>;
}

/** @param path unique to the scenario */
export type Generator = (dice: Dice, ports: Ports, path: string) => Scenario;

export const utf8 = (text: string) => Buffer.from(text).toString('latin1');

/** Mostly a usual choice, so that one rejected part does not hide the others. */
const mostly = <T>(dice: Dice, usual: readonly T[], rare: readonly T[]) =>
  dice.one(dice.chance(0.06) ? rare : usual);

const VERSIONS = ['HTTP/1.1', 'HTTP/1.1', 'HTTP/1.0', 'HTTP/2.0', 'HTTP/0.9', 'HTTP/1.2', 'HTTP/0.0'];
const BAD_VERSIONS = [
  'http/1.1',
  'HTTP/1',
  'HTTP/2',
  'ICY',
  ' HTTP/1.1',
  '\r\nHTTP/1.1',
  '\xef\xbb\xbfHTTP/1.1',
];
const STATUSES = [
  '200 OK',
  '200',
  '200 ',
  '  200  Fine',
  utf8('200 正常'),
  '200 a\x01b',
  '204 No Content',
  '299 x',
];
const OTHER_STATUSES = [
  '429 Slow',
  '503',
  '304 Same',
  '300 Many',
  '099 x',
  '999',
  '200OK',
  '20 OK',
  '2000',
  '200\tOK',
  'OK',
];
const FIELDS = [
  'Server: nc',
  'X-Tight:1',
  'X-Empty:',
  'X-Padded: \t a \t',
  'X-Spaced : 1',
  'Two Words: 1',
  'Content-Length : 1',
  'X-Folded: a\n b\n\tc: d',
  'X-Folded: a\n ',
  utf8('X-Site: 机房'),
  'X-Latin: \xe9\xff',
  `Set-Cookie: ${'a'.repeat(20_000)}`,
  Array.from({ length: 2500 }, (_, at) => `X-${at}: 1`).join('\n'),
  'Connection: keep-alive',
  'Connection: upgrade\nUpgrade: h2c',
  'Trailer: X-Sum',
  'Content-Encoding: br',
  'Location: /elsewhere',
];
const BAD_FIELDS = ['no colon', 'Trailer: Content-Length'];
const INTERIM = [
  'HTTP/1.1 100 Continue\n\n',
  'HTTP/1.1 103 Early Hints\nLink: </a>\nContent-Length: 1\n\n',
  'HTTP/1.0 199\n\n',
];
const GZIP = gzipSync('compressed').toString('latin1');
const CHUNKS = '2\r\nok\r\n0\r\n\r\n';
const FRAMINGS: readonly (readonly [fields: string, body: string])[] = [
  ['X-Until: close', 'ok\n'],
  ['X-Until: close', ''],
  ['X-Until: close', `${'long '.repeat(30_000)}end`],
  ['Content-Length: 2', 'ok'],
  ['content-length:\t002 ', 'ok and more'],
  ['Content-Length:\n 2', 'okay'],
  ['Content-Length: 0', 'ignored'],
  ['Content-Length: 99999999999', 'short'],
  ['Content-Length: 2\nContent-Length: 2', 'okay'],
  ['Content-Length:', 'ok'],
  ['Content-Encoding: gzip', GZIP],
  ['Content-Encoding: gzip', 'not compressed'],
  ['Transfer-Encoding: chunked', CHUNKS],
  ['Transfer-Encoding: Chunked\nContent-Length: 5', CHUNKS],
  ['Transfer-Encoding: chunked', '1;a=b\r\no\r\n000A \r\n0123456789\r\n0\r\nX-Sum: 1\r\n\r\n'],
  ['Transfer-Encoding: chunked', '2\r\nok\r\n'],
  ['Transfer-Encoding: chunked', '2\r\nokay\r\n0\r\n\r\n'],
  ['Transfer-Encoding: chunked', 'not chunked\r\n'],
];
const BAD_FRAMINGS = [
  'Content-Length: 2\nContent-Length: 3',
  'Content-Length: 2, 2',
  'Content-Length: -1',
  'Content-Length: two',
  'Content-Length: 99999999999999999999',
  'Transfer-Encoding: gzip, chunked',
  'Transfer-Encoding: chunked\nTransfer-Encoding: chunked',
].map((fields) => [fields, 'ok'] as const);

export const response: Generator = (dice, ports, path) => {
  const framing = mostly(dice, FRAMINGS, BAD_FRAMINGS);
  // Go releases differ on an invalid length where there is no body.
  const isBodyOptional = FRAMINGS.includes(framing);
  const status = mostly(dice, STATUSES, OTHER_STATUSES);
  const lines = [
    `${mostly(dice, VERSIONS, BAD_VERSIONS)} ${isBodyOptional ? status : '200 OK'}`,
    ...Array.from({ length: dice.below(4) }, () => mostly(dice, FIELDS, BAD_FIELDS)),
    framing[0],
  ];
  const endings = dice.one([['\r\n'], ['\n'], ['\r\n', '\n']]);
  const interim = dice.chance(0.15) ? dice.one(INTERIM) : '';
  const head = `${interim}${lines.join('\n')}\n\n`.replace(/\r?\n/g, () => dice.one(endings));
  const text = dice.chance(0.03) ? head.slice(0, dice.below(head.length)) : head + framing[1];
  const origin = dice.chance(0.1) ? `https://localhost:${ports.tls}` : `http://127.0.0.1:${ports.raw}`;
  const Method = isBodyOptional ? dice.one(['', '', '', 'HEAD', 'POST']) : '';
  return { check: { HTTP: origin + path, Method }, script: { [path]: text } };
};

const PATHS = [
  '',
  '/',
  '/a/../b/./c',
  '//a//b',
  '/登录',
  '/%E7%99%BB',
  '/a%2Fb',
  '/a b%2F',
  "/[x]!'(*)",
  '/{a}|^`"<\\',
  '/a;b=c:@+',
];
const QUERIES = ['', '', '?', '?a=1&b', `?q={"a":'<b>'}|%20`, '?a=/../?', '#part', '?a#b'];
const HEADERS: readonly Readonly<Record<string, readonly string[]>>[] = [
  { 'X-Site': ['机房', 'é'] },
  { 'X-Padded': ['  a\tb  '], 'X-Empty': [''], 'X-None': [] },
  { 'x-lower': ['1'], X_Under: ['2'] },
  { Host: ['web.example.test'] },
  { Host: ['Web.Example.Test:80'] },
  { Host: ['机房.example.test'] },
  { Host: [''] },
  { 'User-Agent': ['probe/1'], Accept: ['application/json', 'text/plain'] },
  { 'User-Agent': [''], Accept: [''] },
  { Authorization: ['Bearer a'], Cookie: ['a=1'] },
  { 'Content-Length': ['99'], 'Transfer-Encoding': ['chunked'] },
  { Connection: ['keep-alive'] },
  { Connection: ['close'] },
];
const BAD_HEADERS = [{ 'X-Split': ['a\r\nb: c'] }, { 'Two Words': ['1'] }, { 'X-Nul': ['\0'] }];

function requestFields(dice: Dice) {
  const headers = Array.from({ length: dice.below(3) }, () => mostly<object>(dice, HEADERS, BAD_HEADERS));
  return {
    Method: mostly(
      dice,
      ['', '', 'GET', 'POST', 'PUT', 'DELETE', 'OPTIONS', 'get', 'PURGE'],
      ['HEAD', 'G T'],
    ),
    Header: Object.assign({}, ...headers),
    Body: dice.one(['', '', '{"a":"größe"}']),
  };
}

export const request: Generator = (dice, { raw, tls }) => {
  const origin = mostly(
    dice,
    [
      ...['127.0.0.1', 'localhost', 'LocalHost', '[::1]', '[::1%25lo]', ''].map(
        (host) => `http://${host}:${raw}`,
      ),
      `HTTP://127.0.0.1:0${raw}`,
      `http://user:p%40ss@127.0.0.1:${raw}`,
      `http://user@127.0.0.1:${raw}`,
      `https://localhost:${tls}`,
    ],
    [
      `127.0.0.1:${raw}`,
      `ftp://127.0.0.1:${raw}`,
      'http://127.0.0.1:port',
      'http://127.0.0.1:65536',
      `https://127.0.0.1:${raw}`,
    ],
  );
  return { check: { HTTP: origin + dice.one(PATHS) + dice.one(QUERIES), ...requestFields(dice) } };
};

export const redirect: Generator = (dice, { raw }, path) => {
  const here = `127.0.0.1:${raw}`;
  const start = mostly(
    dice,
    ['', '', '', `http://${here}`, `//${here}`, `HTTP://${here}`],
    ['ftp://localhost', 'http://'],
  );
  const relative =
    start === '' && dice.chance(0.4)
      ? dice.one(['next', './', '..', '../../../up', 'a/./b/..', '?only'])
      : '';
  const last = utf8(
    relative || start + dice.one([...PATHS.filter((each) => /^\/[^/]/.test(each))]) + dice.one(QUERIES),
  );
  const hops = mostly(dice, [1, 1, 2, 3], [9, 10]);
  const code = mostly(dice, [301, 302, 303, 307, 308], [300, 304, 305]);
  const script: Record<string, string> = {};
  for (let hop = 0; hop < hops; hop++) {
    const location = hop === hops - 1 ? last : `${path}/${hop + 1}`;
    const field = dice.one(['Location: ', 'location:', 'Location:\n ']) + location;
    script[`${path}/${hop}`] =
      `HTTP/1.1 ${code} Moved\n${field}\n${dice.one(['', 'Location: /second\n'])}\nmoved`;
  }
  const credentials = dice.one(['', '', 'user:secret@']);
  const fields = requestFields(dice);
  return { check: { HTTP: `http://${credentials}${here}${path}/0`, ...fields }, script };
};

export const tlsHost: Generator = (dice, ports) => {
  const host = dice.one(['127.0.0.1', '127.0.0.2', '[::1]', 'localhost', 'LOCALHOST']);
  const Header = dice.one([{}, { Host: ['other.example.test'] }]);
  return { check: { HTTP: `https://${host}:${ports.tls}/`, Header, TLSSkipVerify: dice.chance(0.3) } };
};

export const http2: Generator = (dice, ports, path) => {
  const origin = `https://${dice.one(['127.0.0.1', 'localhost', '[::1]'])}:${ports.h2}`;
  const fields = dice.one([
    {},
    { 'x-site': utf8('机房') },
    { 'set-cookie': 'a'.repeat(20_000) },
    Object.fromEntries(Array.from({ length: 200 }, (_, at) => [`x-${at}`, '1'])),
  ]);
  const status = dice.one([200, 200, 204, 299, 429, 503, 302, 307]);
  const location = utf8(dice.one(['/登录', `${origin}/`]));
  const { Header, ...check } = requestFields(dice);
  // Go rejects the first, does not trim the second and splits the third.
  const { 'Transfer-Encoding': _, 'X-Padded': _p, Cookie: _c, ...allowed } = Header;
  return {
    check: { HTTP: origin + path, ...check, Header: allowed },
    script: { [path]: { ':status': status, location, ...fields } },
  };
};
