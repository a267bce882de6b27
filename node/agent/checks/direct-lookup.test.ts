import { expect, test } from 'vitest';
import { addressesInHosts, searchList } from './direct-lookup.ts';

test('the hosts file may have aliases, comments, any case, a byte order mark and CRLF', () => {
  const hosts =
    '\ufeff192.0.2.1\tWeb alias\r\n#192.0.2.2 web\r\n192.0.2.3 db # web\r\nbad web\r\n ::1  x web';
  expect(addressesInHosts(hosts, 'WEB')).toEqual([
    { address: '192.0.2.1', family: 4 },
    { address: '::1', family: 6 },
  ]);
});

test.each([
  ['web', 'search a b', {}, 'web.a web.b web'],
  ['web.x', 'search a', {}, 'web.x web.x.a'],
  ['web.x', 'search a\r\noptions rotate ndots:5\r\n', {}, 'web.x.a web.x'],
  ['web.', 'search a', {}, 'web.'],
  ['web', 'search a\ndomain b\n;search c', {}, 'web.b web'],
  ['web', 'search .', {}, 'web'],
  ['web', '', {}, 'web.own.test web'],
  ['web', 'search a\noptions ndots:5', { LOCALDOMAIN: 'b c', RES_OPTIONS: 'ndots:0' }, 'web web.b web.c'],
])('%s with %j and %j is searched as %s', (host, resolvConf, variables, names) => {
  expect(searchList(host, resolvConf, variables, 'host.own.test').join(' ')).toBe(names);
});
