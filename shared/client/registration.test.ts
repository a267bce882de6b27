import { expect, test } from 'vitest';
import { createClient } from './client.ts';
import { fakeServer } from './testing/fake-server.ts';

test.each([
  ['http://gateway.example', ['127.0.0.1']],
  ['http://127.0.0.1:8500', ['127.0.0.1', '10.0.0.2']],
  ['http://127.0.0.1:8500', []],
])('the gateway %s with nodes %j requires an address', async (address, nodes) => {
  const { fetch, requests } = fakeServer({ status: 400 }, { body: nodes.map((Address) => ({ Address })) });
  await expect(createClient({ address, fetch }).register({ Name: 'api' })).rejects.toThrow(
    'needs an Address',
  );
  expect(requests.map(({ method }) => method)).not.toContain('PUT');
});
