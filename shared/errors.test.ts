import { expect, test } from 'vitest';
import { asRemoteError, ConsulError, noClusterLeader, notFound, refused, toConsulError } from './errors.ts';

test('the applied field defaults by error code and can be overridden', () => {
  expect(new ConsulError('outcome-unknown', 500, 'x').applied).toBe('unknown');
  expect(new ConsulError('timeout', 500, 'x').applied).toBe('unknown');
  expect(new ConsulError('timeout', 500, 'x', { applied: 'no' }).applied).toBe('no');
  expect(refused('x').applied).toBe('no');
});

test('a remote error carries the prefix once, whatever its text', () => {
  const once = asRemoteError(refused('Must provide node'));
  expect(once).toMatchObject({
    message: 'rpc error making call: Must provide node',
    status: 500,
    code: 'refused',
  });
  expect(asRemoteError(once)).toBe(once);
  expect(asRemoteError(noClusterLeader())).toMatchObject({
    message: 'rpc error making call: No cluster leader',
    code: 'no-leader',
    applied: 'no',
  });
  const bare = notFound();
  expect(asRemoteError(bare)).toBe(bare);
});

test('any thrown value becomes a 500 error with its message', () => {
  expect(toConsulError(new TypeError('boom'))).toMatchObject({
    status: 500,
    message: 'internal error: boom',
    code: 'internal',
  });
  expect(toConsulError('text')).toMatchObject({ message: 'text' });
});
