import { describe, expect, test } from 'vitest';
import { maskedTarget } from '../http/secrets.ts';
import { type AccessRecord, createAccessLog } from './access-log.ts';

const RECORD: AccessRecord = {
  timeMs: Date.UTC(2026, 1, 3, 4, 5, 6, 789),
  address: '10.0.0.7',
  method: 'PUT',
  target: '/v1/kv/a?token=s3cret&cas=1',
  protocol: 'HTTP/1.1',
  status: 200,
  bytes: 4,
  tookMs: 1.23456,
};

function lineOf(format: 'json' | 'common', changes: Partial<AccessRecord> = {}): string {
  const lines: string[] = [];
  createAccessLog(format, (line) => lines.push(line))({ ...RECORD, ...changes });
  return lines.join('');
}

describe('a line', () => {
  test('as JSON', () => {
    expect(lineOf('json')).toBe(
      '{"time":"2026-02-03T04:05:06.789Z","address":"10.0.0.7","method":"PUT","target":"/v1/kv/a?token=<hidden>&cas=1","protocol":"HTTP/1.1","status":200,"bytes":4,"ms":1.235}\n',
    );
    expect(lineOf('json', { bytes: undefined })).not.toContain('bytes');
  });

  test('in Common Log Format', () => {
    expect(lineOf('common')).toBe(
      '10.0.0.7 - - [03/Feb/2026:04:05:06 +0000] "PUT /v1/kv/a?token=<hidden>&cas=1 HTTP/1.1" 200 4\n',
    );
    expect(lineOf('common', { bytes: undefined, address: '' })).toMatch(/^- .* 200 -\n$/);
  });

  test('escapes input to prevent log injection', () => {
    const target = '/v1/kv/a" 200 1\n10.0.0.8 - - \u2028\\';
    const json = lineOf('json', { target, method: 'G"ET' });
    expect(json.indexOf('\n')).toBe(json.length - 1);
    expect(JSON.parse(json)).toMatchObject({ target, method: 'G"ET', status: 200 });
    expect(lineOf('common', { target })).toMatch(/^[^"\n]+"(?:[^"\\\n]|\\.)*" 200 4\n$/);
  });

  test('truncates long targets', () => {
    expect(lineOf('json', { target: `/${'x'.repeat(100_000)}` }).length).toBeLessThan(2300);
  });
});

test.each([
  ['/v1/kv/a?token=x', '/v1/kv/a?token=<hidden>'],
  ['/v1/kv/a?%74ok%65n=x&b', '/v1/kv/a?%74ok%65n=<hidden>&b'],
  ['/v1/kv/a?TOKEN=x&token', '/v1/kv/a?TOKEN=<hidden>&token=<hidden>'],
  ['/v1/kv/a?%zz=x', '/v1/kv/a?%zz=<hidden>'],
  ['/v1/kv/token=x?y=token', '/v1/kv/token=x?y=token'],
  ['/v1/acl/token/x?expanded', '/v1/acl/token/<hidden>?expanded'],
  ['/v1/acl/token/x/clone', '/v1/acl/token/<hidden>/clone'],
  ['/v1/acl/token/self?stale', '/v1/acl/token/self?stale'],
  ['/v1/acl/info/x', '/v1/acl/info/<hidden>'],
  ['/v1/acl/destroy/x?token=y', '/v1/acl/destroy/<hidden>?token=<hidden>'],
  ['/v1/acl/tokens', '/v1/acl/tokens'],
  ['/prefix/ui/oidc/callback?code=x&state=y', '/prefix/ui/oidc/callback?<hidden>'],
  ['/ui/dc1/services?state=critical', '/ui/dc1/services?state=critical'],
])('%s is shown as %s', (target, shown) => {
  expect(maskedTarget(target)).toBe(shown);
});
