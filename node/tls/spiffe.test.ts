import { expect, it } from 'vitest';
import { serviceOfUri, serviceUri } from './spiffe.ts';

const PREFIX = 'spiffe://c.consul/ns/default/dc/dc1/svc/';

it.each([
  ['a:b+c@$&,;=', 'a:b+c@$&,;='],
  ["é !'(*)?#%/", '%C3%A9%20%21%27%28%2A%29%3F%23%25%2F'],
])('the ID of %s is escaped as in Go, and the form of earlier releases is still read', (name, segment) => {
  expect(serviceUri('c', 'dc1', name)).toBe(PREFIX + segment);
  for (const each of [segment, encodeURIComponent(name)]) expect(serviceOfUri(PREFIX + each)).toBe(name);
});
