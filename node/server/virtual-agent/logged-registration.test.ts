import { describe, expect, it } from 'vitest';
import { ANY_KEY } from '../../../shared/catalog/meta-keys.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import type { FloatingRegistration } from '../../../shared/model/floating.ts';
import { prepareService } from '../../definitions/prepare.ts';
import { decodeCommand, encodeCommand } from '../commands/commands.ts';
import {
  type LoggedRegistration,
  loggedRegistration,
  registeredId,
  restoredRegistration,
} from './logged-registration.ts';

const SECOND = 1e9;
const node = {
  Datacenter: 'dc1',
  ID: '',
  Node: 'n1',
  Address: '10.0.0.1',
  TaggedAddresses: null,
  NodeMeta: null,
  Service: null,
  Check: null,
  Checks: null,
  SkipNodeUpdate: true,
};

function registrationOf(fields: Partial<ServiceDefinition>): FloatingRegistration {
  const parts = prepareService({ ID: 'web-1', Name: 'web', ...fields }, 'api', {
    nodeName: '',
    enableScriptChecks: false,
    enableLocalScriptChecks: false,
    admitsMetaKey: ANY_KEY,
    sidecarPorts: { min: 21000, max: 21255 },
    services: new Map(),
  }).map(({ checks, isSidecar, service, token }) => ({ service, token, isSidecar, checks: [...checks] }));
  return { node, parts, replaceChecks: false, stays: true };
}

function throughLog(registration: FloatingRegistration): LoggedRegistration {
  const command = { type: 'test', logged: loggedRegistration(registration) };
  return decodeCommand(encodeCommand(command)).logged as LoggedRegistration;
}

describe('a logged registration', () => {
  const place = { Address: '10.0.0.2', Port: 80 };
  const http = { HTTP: 'http://10.0.0.2/', Interval: SECOND, Timeout: SECOND, Status: 'passing', Notes: 'n' };

  it.each<[string, Partial<ServiceDefinition>, boolean[]]>([
    ['only a name', {}, [true]],
    ['tags, meta and a token', { ...place, Tags: ['a'], Meta: { b: 'c' }, Token: 'secret' }, [true]],
    ['an IPv6 address', { Address: '2001:db8::1', Port: 80 }, [true]],
    ['weights', { Weights: { Passing: 3, Warning: 0 }, EnableTagOverride: true }, [true]],
    ['checks', { ...place, Checks: [{ TTL: SECOND }, http] }, [true]],
    [
      'a tagged address',
      { ...place, TaggedAddresses: { wan: { Address: 'example.com', Port: 1 } } },
      [false],
    ],
    ['a socket', { SocketPath: '/run/web.sock' }, [false]],
    ['a sidecar', { ...place, Connect: { SidecarService: { Name: '' } } }, [true, false]],
  ])('is restored exactly with %s', (_, fields, areShort) => {
    const registration = registrationOf(fields);
    const logged = throughLog(registration);
    expect(logged.parts.map(Array.isArray)).toEqual(areShort);
    expect(registeredId(logged)).toBe('web-1');
    expect(restoredRegistration(logged)).toStrictEqual(registration);
    // The order of fields shows in snapshots.
    expect(JSON.stringify(restoredRegistration(logged).parts)).toBe(JSON.stringify(registration.parts));
  });

  it('keeps a node entry that has more than a name and an address', () => {
    const registration = { ...registrationOf({}), node: { ...node, NodeMeta: { rack: 'a' } } };
    expect(restoredRegistration(throughLog(registration))).toStrictEqual(registration);
  });

  it('has fixed positions', () => {
    const check = { CheckID: 'c', Name: 'n', TTL: SECOND };
    const logged = throughLog(registrationOf({ ...place, Tags: ['a'], Check: check }));
    const short = ['c', 'n', 'critical', '', 'ttl', '', '', { ...check, ServiceID: 'web-1' }];
    expect(logged.node).toEqual(['dc1', '', 'n1', '10.0.0.1']);
    expect(logged.parts).toEqual([
      ['web-1', 'web', ['a'], '10.0.0.2', true, null, 80, 1, 1, false, '', [short]],
    ]);
  });
});
