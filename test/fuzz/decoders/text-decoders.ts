/** The decoders of text: request bodies, headers, expressions and files. */

import { parseTopics } from '../../../gateway/routes/watch/topics.ts';
import { parseRules } from '../../../node/acl/rules.ts';
import { parseUrl, resolveUrl } from '../../../node/agent/checks/check-url.ts';
import { Http1ResponseParser } from '../../../node/agent/checks/http1-response.ts';
import { decodeConfigEntry } from '../../../node/http/config-entry-body.ts';
import { readJsonBody } from '../../../node/http/json-body.ts';
import { parseTarget } from '../../../node/http/url-path.ts';
import { withinDeadline } from '../../../node/lib/deadline.ts';
import { compileFilter } from '../../../node/lib/filter/apply.ts';
import { compilePattern } from '../../../node/lib/filter/pattern.ts';
import { compileGroups } from '../../../node/lib/filter/template-pattern.ts';
import { splitTemplate } from '../../../node/lib/interpolation.ts';
import { parseRfc3339 } from '../../../node/lib/rfc-3339.ts';
import { claimsIn } from '../../../node/server/logins/claims.ts';
import { parseFile } from '../../../shared/apply/readers.ts';
import { workbookOf } from '../../../shared/apply/testing/workbook.ts';
import { readEvents } from '../../../shared/client/server-sent-events.ts';
import { parseDurationNs } from '../../../shared/formats/durations.ts';
import { parseHcl } from '../../../shared/formats/hcl.ts';
import { parseIp } from '../../../shared/formats/ip.ts';
import { parseJsonFile } from '../../../shared/formats/json-file.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import { Node } from '../../../shared/model/catalog.ts';
import { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { Http1Parser } from '../../../shared/node/http1/parser.ts';
import { parseHeaders } from '../../../shared/wire/http.ts';
import { type Decoder, repeat } from './decoder.ts';

const SERVICE =
  '{"Name": "web", "Port": 80, "Tags": ["a", "b\\n"], "Meta": {"a": "b"}, "Proxy": {"Config": {"x": [1.5e3, null]}},\n' +
  '"Checks": [{"TTL": "10s"}]}';
const JSON_FRAGMENTS = [
  '[',
  ']',
  '{"a":',
  '}',
  '"k§":"",',
  '0',
  '\\',
  '\\u0041',
  '"',
  ' ',
  '\n',
  '{},',
  '\xff',
  '/*',
];
const JSON_SHAPES: Decoder['shapes'] = [
  (_, size) => `{"Proxy": {"Config": {"x": [${repeat('{"1000":0},', Math.min(size, 50_000))}0]}}}`,
  (_, size) => `{"Port": ${repeat('1', size)}}`,
];
const HCL =
  'service { name = "web" tags = ["a", "b"] # c\n meta = { a = "b" } note = <<EOT\nx\nEOT\n port = 80 }\n';
const HCL_FRAGMENTS = [
  '[',
  ']',
  'a {',
  '}',
  'a = 1\n',
  'k§ = 1\n',
  'a "b§" {}\n',
  'a {}\n',
  '"a" ',
  '/*',
  '${',
  '<<A\n',
  ' ',
];
const PATTERN_FRAGMENTS = [
  'a{1000}',
  '(a{10}){100}',
  '(',
  ')',
  'a|',
  'a§|',
  '.*',
  '\\pL',
  '[^\\pL\\pN]',
  '(?i)[B-\\x{10000}]',
  '(?i)\\pL',
  '[[:',
];
const PATTERN_SHAPES = PATTERN_FRAGMENTS.map(
  (fragment) => (_: unknown, size: number) => repeat(fragment, size - 20),
);
const HEADER_FRAGMENTS = [
  'A§: b\r\n',
  ' ',
  '\t',
  ',',
  ' x\r\n',
  '\r\n',
  '/..',
  '%',
  '&',
  'a§=b&',
  '1\r\nx\r\n',
];
const LINE_FRAGMENTS = ['\n', ' ', '"', "'", ',', '\\\n', '[', ']', '#', '=', ':', '.', 'k§,', 'k§=v\n'];

const ofText =
  (decode: (text: string) => unknown) =>
  (input: Buffer): unknown =>
    decode(input.toString());

function applyFile(name: string, sample: string, rest: Partial<Decoder> = {}): Decoder {
  return {
    name: `apply's ${name}`,
    decode: async (bytes) => (await parseFile({ name, bytes, text: () => bytes.toString() })).read({}),
    samples: [sample],
    fragments: LINE_FRAGMENTS,
    ...rest,
  };
}

function aliasBomb(size: number): string {
  const levels = Array.from(
    { length: Math.min(size >> 5, 40) },
    (_, i) => `a${i + 1}: &a${i + 1} [*a${i}, *a${i}]`,
  );
  return `keys:\n  ${['a0: &a0 [x]', ...levels].join('\n  ')}\n`;
}

const JSON_INPUTS = { samples: [SERVICE], fragments: JSON_FRAGMENTS, shapes: JSON_SHAPES };
const bounded = (compile: () => unknown) => withinDeadline(compile, () => new Error('too slow'));
const PATTERN_INPUTS = {
  samples: ['^(web|db)-[0-9]{1,3}\\.(?i:eu)$'],
  fragments: PATTERN_FRAGMENTS,
  shapes: PATTERN_SHAPES,
  maxBytes: 16_384,
};

export const TEXT_DECODERS: readonly Decoder[] = [
  { name: 'JSON request body', decode: (input) => readJsonBody(input, ServiceDefinition), ...JSON_INPUTS },
  { name: 'JSON response', decode: ofText(parseUint64Json), ...JSON_INPUTS },
  { name: 'JSON file', decode: ofText(parseJsonFile), ...JSON_INPUTS },
  { name: 'JWT claims', decode: claimsIn, ...JSON_INPUTS },
  {
    name: 'config entry',
    decode: decodeConfigEntry,
    samples: ['{"Kind": "proxy-defaults", "Name": "global", "Config": {"a": [1, {"b": "c"}]}}'],
    fragments: JSON_FRAGMENTS,
  },
  {
    name: 'HCL',
    decode: ofText(parseHcl),
    samples: [HCL],
    fragments: HCL_FRAGMENTS,
    shapes: [(_, size) => `a = [${repeat('{"1000"=0},', size)}]`, (_, size) => repeat('a "1000" {}\n', size)],
  },
  {
    name: 'ACL rules',
    decode: ofText(parseRules),
    samples: [
      'key_prefix "a/" { policy = "read" }\noperator = "write"\n',
      '{"key": {"a": {"policy": "read"}}}',
    ],
    fragments: [...HCL_FRAGMENTS, 'key "§" { policy = "read" }\n'],
  },
  {
    name: 'filter',
    decode: ofText((text) => compileFilter(Node, text)),
    samples: ['not (Node == "a\\n" or Meta["b"] != c) and Address matches `^1.` and x in Meta'],
    fragments: ['not ', '(', ')', 'not (', ' ', 'Node == a and ', '.a', ...PATTERN_FRAGMENTS],
    shapes: [
      ...['a{1000}a{1000}a{1000}a{1000}', '\\pL', '(?i)[B-\\x{10000}]', '§'].map(
        (pattern) => (_: unknown, size: number) =>
          `${repeat(`Node matches \`${pattern}\` or `, size)}Node == a`,
      ),
      (_, size) => `${repeat('not (', Math.min(size, 450))}!`,
    ],
  },
  {
    name: 'regular expression',
    decode: ofText((text) => bounded(() => compilePattern(text))),
    ...PATTERN_INPUTS,
  },
  {
    name: "a query template's regular expression",
    decode: ofText((text) => bounded(() => compileGroups(text))),
    ...PATTERN_INPUTS,
  },
  {
    name: 'query template',
    decode: ofText(splitTemplate),
    samples: [`a-\${match(1)}-$\${b}`],
    fragments: ['${', '}', '$'],
  },
  { name: 'duration', decode: ofText(parseDurationNs), samples: ['1h2.5m300ms'] },
  { name: 'time', decode: ofText(parseRfc3339), samples: ['2020-01-02T03:04:05.678+01:00'] },
  { name: 'IP address', decode: ofText(parseIp), samples: ['10.0.0.1', '2001:db8::ffff:10.0.0.1'] },
  {
    name: 'request target',
    decode: ofText(parseTarget),
    samples: ['/v1/kv/a%20b/../c?recurse&index=5', 'http://host:8500/v1/kv/a'],
    fragments: HEADER_FRAGMENTS,
  },
  {
    name: 'topics of a watch',
    decode: ofText(parseTopics),
    samples: ['service=web&key=a%2Fb&dc=dc1'],
    fragments: ['service=s§&', ...HEADER_FRAGMENTS],
  },
  {
    name: 'HTTP/1.1 request',
    decode: (input) => new Http1Parser(input.length).read(input),
    samples: ['PUT /v1/kv/a?b=c HTTP/1.1\r\nHost: a\r\nConnection: keep-alive\r\nContent-Length: 1\r\n\r\nx'],
    fragments: HEADER_FRAGMENTS,
  },
  { name: 'multiplexed headers', decode: ofText(parseHeaders), samples: ['a\nb\nc\nd'] },
  {
    name: "a health check's response",
    decode: (input) =>
      new Http1ResponseParser('GET', { head: () => true, body: () => undefined }).push(input),
    samples: [
      'HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\nConnection: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n',
    ],
    fragments: HEADER_FRAGMENTS,
  },
  {
    name: "a health check's redirect",
    decode: ofText((text) => resolveUrl(parseUrl('http://a/b/c'), parseUrl(text))),
    samples: ['https://user@host:1/a/./b/../c?d#e', '../a'],
    fragments: HEADER_FRAGMENTS,
  },
  {
    name: 'server-sent events',
    async decode(input) {
      const events = [];
      for await (const event of readEvents(new Blob([new Uint8Array(input)]).stream(), () => undefined))
        events.push(event);
      return events;
    },
    samples: [': ping\n\nevent: a\nid: 1\ndata: {}\r\ndata: b\n\n'],
  },
  applyFile('services.json', `[${SERVICE}]`, { fragments: JSON_FRAGMENTS }),
  applyFile('services.hcl', HCL, { fragments: HCL_FRAGMENTS }),
  applyFile(
    'services.yaml',
    'services:\n  - &a {name: web, port: 80}\n  - <<: *a\n    tags: ["a"]\nkeys:\n  a: |\n    b\n',
    {
      fragments: [...LINE_FRAGMENTS, '- ', '? ', '*a, ', '---\n', '  - *a\n'],
      shapes: [(_, size) => aliasBomb(size)],
    },
  ),
  applyFile('services.csv', 'name,address,port,tags\nweb,10.0.0.1,80,"a;b"\ndb,10.0.0.2,5432,\n'),
  applyFile(
    'hosts.ini',
    '[web]\nweb[1:3] ansible_host=10.0.0.1 port="80"\n[all:children]\nweb\n[web:vars]\na=b\n',
  ),
  applyFile('app.properties', 'a.b = c\\\n  d\n# e\nf: \\u0041\n'),
  applyFile('.env', 'export A="b\\n" # c\nD=\'e\'\n'),
  applyFile(
    'services.xlsx',
    '<c r="A2" t="inlineStr"><is><t>web &amp; db</t></is></c><c r="B2"><v>80</v></c>',
    {
      fragments: ['<', '<c>', '<c/>', '<!--', '</row><row>', ' a§=""', '&', ' '],
      encode: (cells) =>
        workbookOf([['name', 'port'], []], (xml) => xml.replace('<row r="2">', (row) => row + cells)),
      expandsToBytes: 512 * 1024,
    },
  ),
];
