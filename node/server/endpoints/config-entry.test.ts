import { beforeEach, describe, expect, it } from 'vitest';
import { renderJson } from '../../../shared/formats/json.ts';
import type { ConfigEntryDefinition } from '../../../shared/model/config-entry.ts';
import {
  catalogGatewayServices,
  catalogRegister,
  configEntryApply,
  configEntryGet,
  configEntryList,
  healthServiceNodes,
  internalGatewayServiceSummary,
} from '../../rpc/endpoints.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import { healthArgs, registration, service } from '../testing/samples.ts';

let harness: Harness;
beforeEach(() => {
  harness = new Harness();
});

const DEFAULTS = { Kind: 'service-defaults', Name: 'web', Protocol: 'http', MeshGateway: {} } as const;
const put = (entry: ConfigEntryDefinition) => harness.write(configEntryApply, { op: 'upsert', entry });
const get = (name: string) => harness.value(configEntryGet, { kind: 'service-defaults', name });

describe('configuration entries', () => {
  it('are returned verbatim by case-insensitive name, also after a snapshot', async () => {
    expect(put(DEFAULTS)).toBe(true);
    const text = renderJson(get('WEB'), false);
    expect(text.replace(/"Hash":[0-9]+/, '"Hash":0')).toBe(
      `{"Kind":"service-defaults","Name":"web","Protocol":"http","MeshGateway":{},"Hash":0,"CreateIndex":${harness.index},"ModifyIndex":${harness.index}}`,
    );
    await harness.machine.restore(streamOf(await harness.snapshot()));
    expect(renderJson(get('web'), false)).toBe(text);
    expect(get('other')).toBeNull();
  });

  it('are listed by kind and deleted by name', () => {
    put(DEFAULTS);
    put({ ...DEFAULTS, Name: 'api' });
    const names = () =>
      harness.value(configEntryList, { kind: 'service-defaults', filter: '' }).map(({ Name }) => Name);
    expect(names()).toEqual(['api', 'web']);
    const entry = { op: 'delete', kind: 'service-defaults', name: 'WEB' } as const;
    expect(harness.write(configEntryApply, entry)).toBe(true);
    expect(harness.write(configEntryApply, entry)).toBe(true);
    expect(names()).toEqual(['api']);
    expect(harness.value(configEntryList, { kind: '', filter: '' })).toEqual([]);
  });

  it('change only at the given index', () => {
    const cas = (index: number) => harness.write(configEntryApply, { op: 'cas', entry: DEFAULTS, index });
    expect(cas(3)).toBe(false);
    expect(cas(0)).toBe(true);
    const created = harness.index;
    expect(cas(0)).toBe(false);
    expect(cas(created)).toBe(true);
    expect(get('web')).toMatchObject({ CreateIndex: created, ModifyIndex: harness.index });
  });

  it('are deleted only at the given index', () => {
    const remove = (index: number) =>
      harness.write(configEntryApply, { op: 'delete', kind: 'service-defaults', name: 'web', index });
    expect(remove(3)).toBe(true);
    put(DEFAULTS);
    expect([remove(0), remove(3), get('web')?.Name]).toEqual([false, false, 'web']);
    expect([remove(harness.index - 2), get('web')]).toEqual([true, null]);
  });

  it('can be listed with a filter', () => {
    put(DEFAULTS);
    put({ ...DEFAULTS, Name: 'api', Protocol: 'tcp' });
    const names = (filter: string) =>
      harness.value(configEntryList, { kind: 'service-defaults', filter }).map(({ Name }) => Name);
    expect(names('Protocol == tcp')).toEqual(['api']);
    expect(() => names('Foo == tcp')).toThrow('Selector "Foo" is not valid');
  });

  it('are of a known kind and have a name', () => {
    const bogus = { op: 'delete', kind: 'bogus', name: 'x' } as const;
    expect(harness.refusal(configEntryApply, bogus)).toBe('500 invalid config entry kind: bogus');
    const nameless = { op: 'upsert', entry: { ...DEFAULTS, Name: '' } } as const;
    expect(harness.refusal(configEntryApply, nameless)).toBe('500 Name is required');
    expect(() => harness.value(configEntryList, { kind: 'bogus', filter: '' })).toThrow(
      'invalid config entry kind: bogus',
    );
  });
});

describe('gateways', () => {
  beforeEach(() => {
    for (const name of ['web', 'db', 'consul']) {
      harness.write(catalogRegister, registration('n1', { Service: service(name, name) }));
    }
  });
  const exposed = (gateway: string) => harness.value(catalogGatewayServices, { gateway });

  it('expose the services in their entry', () => {
    put({
      Kind: 'ingress-gateway',
      Name: 'in',
      TLS: { Enabled: false },
      Listeners: [{ Port: 80, Protocol: 'http', Services: [{ Name: 'web', Hosts: ['a.b'] }] }],
    });
    const indexes = { CreateIndex: harness.index, ModifyIndex: harness.index };
    expect(exposed('IN')).toEqual([
      {
        Gateway: { Name: 'in' },
        Service: { Name: 'web' },
        GatewayKind: 'ingress-gateway',
        Port: 80,
        Protocol: 'http',
        Hosts: ['a.b'],
        ...indexes,
      },
    ]);
    expect(exposed('none')).toBeNull();
  });

  it('are found by the service that they expose', () => {
    const instances = (name: string) =>
      harness
        .value(healthServiceNodes, healthArgs(name, { kind: 'ingress' }))
        .map(({ Service: { ID } }) => ID);
    expect(instances('web')).toEqual([]);
    harness.write(catalogRegister, registration('n1', { Service: service('in1', 'in') }));
    put({ Kind: 'ingress-gateway', Name: 'in', Listeners: [{ Port: 80, Services: [{ Name: 'Web' }] }] });
    expect(instances('web')).toEqual(['in1']);
    expect(instances('db')).toEqual([]);
  });

  it('expand * to all other services except consul', () => {
    put({
      Kind: 'terminating-gateway',
      Name: 'out',
      Services: [{ Name: '*' }, { Name: 'web', CAFile: '/ca', SNI: '' }],
    });
    const found = exposed('out')?.map(({ Service: { Name: name }, FromWildcard, CAFile }) => ({
      name,
      FromWildcard,
      CAFile,
    }));
    expect(found).toEqual([
      { name: 'db', FromWildcard: true, CAFile: undefined },
      { name: 'web', FromWildcard: undefined, CAFile: '/ca' },
    ]);
    const summaries = harness.value(internalGatewayServiceSummary, { gateway: 'out' });
    expect(summaries.map((summary) => summary.Name)).toEqual(['db', 'web']);
  });
});
