import { expect, test } from 'vitest';
import { RequestError } from '../../shared/client/transport.ts';
import { refusalText, write } from './writes.ts';

test.each([
  [403, 'Permission denied', 'Not written'],
  [500, 'No cluster leader', 'Not written'],
  [500, 'rpc error making call: leadership lost while committing log', 'Possibly not written'],
  [502, 'The connection to http://agent closed before a response arrived.', 'Possibly not written'],
])('a write that gets %i %s is reported as "%s"', async (status, reason, label) => {
  const fail = () => Promise.reject(new RequestError('DELETE /v1/acl/policy/1', status, reason));
  const client = new Proxy({}, { get: () => fail });
  const change = { kind: 'policies', key: '1', name: 'web', present: { shown: { ID: '1' } } };
  const lines = (await write(client, [change])).map(refusalText);
  expect(lines).toEqual([expect.stringMatching(`^${label}: policies: web: `)]);
});
