import { expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Datacenters } from './datacenters.ts';
import { FakeLan, fakeMember, serverTags } from './testing/fake-gossip.ts';

/** @param distances seconds to each server by WAN member name, or undefined if it has no coordinate */
function namesAt(distances: Record<string, number | undefined>, left: readonly string[] = []): string[] {
  const wan = new FakeLan();
  for (const name of Object.keys(distances))
    wan.set(fakeMember(name, { ...serverTags(name, 8300), dc: name.split('.')[1] ?? '' }));
  for (const name of left) wan.setStatus(name, 'left');
  const pool = wan.pool('s1.own');
  const coordinateOf = (name: string) => {
    const seconds = distances[name];
    return seconds === undefined ? undefined : { ...pool.coordinate(), Vec: [seconds, 0, 0, 0, 0, 0, 0, 0] };
  };
  return new Datacenters('own', new FakeLan(), { ...pool, coordinateOf }, simulatedEnv(1)).names();
}

test('lists the local datacenter, then the others by median round-trip time', () => {
  expect(namesAt({ 's2.own': 9, 's1.a': 1, 's2.a': 5, 's3.a': 5, 's1.b': 3, 's2.b': 30, 's3.b': 2 })).toEqual(
    ['own', 'b', 'a'],
  );
});

test('lists datacenters without coordinates last and breaks ties by name', () => {
  expect(namesAt({ 's1.b': undefined, 's1.a': undefined, 's1.d': 1, 's1.c': 1 })).toEqual([
    'own',
    'c',
    'd',
    'a',
    'b',
  ]);
});

test('ignores servers that left or have no coordinate yet', () => {
  const distances = { 's1.a': 2, 's1.b': 1, 's2.b': undefined, 's3.b': 9, 's1.c': 1 };
  expect(namesAt(distances, ['s3.b', 's1.c'])).toEqual(['own', 'b', 'a']);
});

/** @param clusters the identity that each of dc2's servers announces, if any. Its RPC port is its position. */
function portsAmong(...clusters) {
  const wan = new FakeLan();
  for (const [i, pc_cluster] of clusters.entries())
    wan.set(
      fakeMember(`s${i}.dc2`, {
        ...serverTags(`s${i}`, i + 1),
        dc: 'dc2',
        ...(pc_cluster && { pc_cluster }),
      }),
    );
  const addresses = new Datacenters(
    'own',
    new FakeLan(),
    wan.pool('s0.dc2'),
    simulatedEnv(1),
  ).remoteAddresses('dc2');
  return addresses.map((address) => Number(address.split(':').at(-1))).sort();
}

test('forwards to a recovered cluster, not to the servers that it has replaced', () => {
  const [lost, recovered, rival] = ['0.0', '1.7', '1.8'].map((fork) => `0123456789abcdef.1.${fork}`);
  expect(portsAmong(lost, undefined, lost)).toEqual([1, 2, 3]);
  expect(portsAmong(lost, recovered, lost)).toEqual([2]);
  expect(() => portsAmong(lost, recovered, rival)).toThrow('Two clusters');
  expect(() => portsAmong('fedcba9876543210.1.0.0', recovered)).toThrow('Two clusters');
});
