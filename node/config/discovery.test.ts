import { expect, test } from 'vitest';
import { readDiscovery } from './discovery.ts';

test('parses quoted and unquoted keys and values', () => {
  const read = readDiscovery(`provider=aws tag_key="a \\"b\\"" tag_value='c=d' "region"=eu-1`);
  expect(['tag_key', 'tag_value', 'region', 'service'].map((key) => read?.of(key))).toEqual([
    'a "b"',
    'c=d',
    'eu-1',
    '',
  ]);
  expect(readDiscovery('10.0.0.1:8301')).toBeUndefined();
});

test.each([
  [
    'provider=vsphere host=x',
    'provider "vsphere" is not supported, only aws, azure, gce, k8s, mdns, srv: name servers by',
  ],
  ['provider=constructor', 'provider "constructor" is not supported'],
  ['provider=aws tag_key=a', 'provider=aws needs tag_value'],
  ['provider=gce tag_value=a tag_key=b', 'provider=gce has no key tag_key'],
  ['provider=k8s namespace=a namespace=b', 'namespace: duplicate key'],
  ['provider=k8s a b', 'a in "provider=k8s a b" is not a key=value pair'],
])('rejects %s', (text, reason) => {
  expect(() => readDiscovery(text)).toThrow(reason);
});
