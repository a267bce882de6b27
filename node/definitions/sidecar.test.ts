import { expect, test } from 'vitest';
import { sidecarDefinition } from './sidecar.ts';

// As observed on Consul 1.16.4.
test.each([
  [{ Address: '10.0.0.5' }, {}, '10.0.0.5', '10.0.0.5:21000'],
  [{ Address: '10.0.0.5' }, { Address: '10.0.0.6' }, '10.0.0.6', '10.0.0.6:21000'],
  [{}, { Proxy: { LocalServiceAddress: '10.0.0.7' } }, undefined, '10.0.0.7:21000'],
  [{}, {}, undefined, '127.0.0.1:21000'],
])(
  'the sidecar of %j with %j has the address %s, and a check of %s',
  (fields, SidecarService, address, target) => {
    const parent = { Name: 'web', ...fields, Connect: { SidecarService } };
    const { Address, Checks } = sidecarDefinition(parent, new Map(), { min: 21_000, max: 21_255 });
    expect([Address, Checks[0].TCP]).toEqual([address, target]);
  },
);
