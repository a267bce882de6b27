/** Checks whose results cannot be taken from whichever Consul is installed. */

import { type Scenario, utf8 } from './generated.ts';
import type { Ports } from './targets.ts';

interface Listed extends Scenario {
  /** Matches `STATUS: RESPONSE`. */
  readonly result: RegExp;
  /** Absent if it depends on the Go release that Consul was built with. */
  readonly consulResult?: RegExp;
}

const PASSING = /^passing/;
const FAILED = /^critical: no response$/;
const OK = 'HTTP/1.1 200 OK\r\n';

function responding({ raw }: Ports, name: string, text: string): Scenario {
  return { check: { HTTP: `http://127.0.0.1:${raw}/${name}` }, script: { [`/${name}`]: text } };
}

/** Consul 1.8 lacks these fields, or its Go release behaves differently. The results are those of 1.16.4. */
export function sinceConsul116(ports: Ports): Listed[] {
  const { raw, tls, h2, h2c } = ports;
  const named = (TLSServerName: string, result: RegExp) =>
    [tls, h2].map((port) => ({ check: { HTTP: `https://127.0.0.2:${port}/`, TLSServerName }, result }));
  const grpc = (TLSServerName: string) => ({ GRPC: `127.0.0.1:${h2}/echo`, GRPCUseTLS: true, TLSServerName });
  const moved = (name: string, to: string) =>
    responding(ports, name, `HTTP/1.1 302 Found\r\nLocation: ${to}\r\n\r\n`);
  const authorized = (scenario: Scenario) => ({
    ...scenario,
    check: { ...scenario.check, Header: { Authorization: ['a'] } },
  });
  return [
    ...['192.0.2.7', '127.0.0.1', '::1', '[::1]'].flatMap((ip) => named(ip, /^passing.*\nSNI \n/s)),
    ...['web.example.test', 'web.example.test.'].flatMap((name) =>
      named(name, /^passing.*\nSNI web.example.test\n/s),
    ),
    ...['WEB.example.test', 'a.apps.example.test', 'a_b.apps.example.test', 'db.internal'].flatMap((name) =>
      named(name, PASSING),
    ),
    ...[
      '192.0.2.8',
      'example.test',
      'a.b.apps.example.test',
      'a.db.internal',
      'web.example.test:443',
    ].flatMap((name) => named(name, FAILED)),
    { check: grpc('web.example.test'), result: /desc = web.example.test$/ },
    { check: grpc('192.0.2.7'), result: /desc = 192.0.2.7$/ },
    { check: grpc(''), result: /desc = 127.0.0.1:\d+$/ },
    { check: { GRPC: `:${h2c}/echo` }, result: /desc = localhost:\d+$/ },
    { check: { GRPC: `127.0.0.1:${h2c}/echo`, TLSServerName: 'unused' }, result: /desc = 127.0.0.1:\d+$/ },
    { check: { GRPC: `127.0.0.1:${h2c}/up` }, result: PASSING },
    { check: { GRPC: `127.0.0.1:${h2c}/down` }, result: /^critical: gRPC .* serving status: NOT_SERVING$/ },
    { check: { H2PING: `127.0.0.2:${h2}`, TLSServerName: '192.0.2.7' }, result: PASSING },
    { check: { TCP: `127.0.0.2:${tls}`, TCPUseTLS: true, TLSServerName: '192.0.2.7' }, result: PASSING },
    { check: { HTTP: `http://127.0.0.1:${h2c}/` }, result: FAILED },
    { check: { HTTP: `http://::1:${raw}/` }, result: PASSING },
    { ...responding(ports, 'control', `${OK}X: a\x01\r\n\r\n`), result: FAILED },
    { ...responding(ports, 'name', `${OK}${utf8('机房')}: a\r\n\r\n`), result: FAILED },
    { ...responding(ports, 'indented', `${OK} X: a\r\n\r\n`), result: FAILED },
    { ...responding(ports, 'identity', `${OK}Transfer-Encoding: identity\r\n\r\n`), result: FAILED },
    { ...responding(ports, 'version', 'HTTP/1.10 200 OK\r\n\r\n'), result: FAILED },
    {
      ...responding(ports, 'nowhere', 'HTTP/1.1 302 Found\r\n\r\nhere'),
      result: /^critical: 302 Found Output: here$/,
    },
    { ...responding(ports, 'switch', 'HTTP/1.1 101 Switching\r\n\r\n'), result: /^critical: 101/ },
    { ...authorized(moved('secure', `https://127.0.0.1:${tls}/`)), result: /^passing.*Authorization: a/s },
  ];
}

/** The cases in docs/reference/compatibility.md. */
export function differences(ports: Ports): Listed[] {
  const origin = `http://127.0.0.1:${ports.raw}`;
  const chunked = `${OK}Transfer-Encoding: chunked\r\n`;
  const away = responding(
    ports,
    'away',
    `HTTP/1.1 302 Found\r\nLocation: http://127.0.0.2:${ports.raw}/\r\n\r\n`,
  );
  return [
    {
      ...responding(ports, 'huge', `${OK}X: ${'a'.repeat(1 << 20)}\r\n\r\n`),
      result: FAILED,
      consulResult: PASSING,
    },
    {
      check: { HTTP: `${origin}/?a=b c&d=é` },
      result: /GET \/\?a=b%20c&d=%C3%A9 /,
      consulResult: /GET \/\?a=b c&d=é /,
    },
    { check: { HTTP: `${origin}/100%` }, result: PASSING, consulResult: FAILED },
    { check: { HTTP: ` ${origin}/` }, result: PASSING, consulResult: FAILED },
    { check: { HTTP: `http://user:a^b@127.0.0.1:${ports.raw}/` }, result: PASSING, consulResult: FAILED },
    {
      check: { HTTP: origin, Header: { host: ['a'] } },
      result: /SNI \n(?!.*127).*Host: a\n/s,
      consulResult: /Host: 127.*\nhost: a\n/,
    },
    { check: { HTTP: `https://:${ports.tls}/` }, result: PASSING, consulResult: FAILED },
    { check: { HTTP: `https://localhost:${ports.commonName}/` }, result: PASSING, consulResult: FAILED },
    {
      ...away,
      check: { ...away.check, Header: { Authorization: ['a'], Cookie: ['a'], 'X-Other': ['a'] } },
      result: /^passing(?!.*(?:Authorization|Cookie|Referer)).*X-Other/s,
      consulResult: /^passing(?!.*(?:Authorization|Cookie)).*Referer.*X-Other/s,
    },
    // Go 1.20, with which Consul 1.16.4 was released, accepts these. Later releases of Go do not.
    { ...responding(ports, 'unnamed', `${OK}: a\r\n\r\n`), result: PASSING },
    { ...responding(ports, 'length', `${chunked}Content-Length: x\r\n\r\n0\r\n\r\n`), result: PASSING },
    { ...responding(ports, 'line-feeds', `${chunked}\r\n2\nok\r\n0\n\n`), result: /^passing.*: ok$/ },
  ];
}
