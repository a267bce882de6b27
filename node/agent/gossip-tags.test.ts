import { expect, test } from 'vitest';
import { mayHaveName, nameFilter } from '../../shared/collections/name-filter.ts';
import { buildConfig } from '../config/config.ts';
import { parseFlags } from '../config/flags.ts';
import { AGENT_FLAGS, loadConfig } from '../config/load.ts';
import { decodeTags, encodeTags } from '../gossip/codec/serf-messages.ts';
import type { GossipMember } from '../gossip/types.ts';
import { lanTags, setTag, visibleTags, wanTags } from './gossip-tags.ts';
import { lanMergeProblem, wanMergeProblem } from './pools.ts';
import { PRODUCT_VERSION } from './product-version.ts';

const host = { hostname: 'h', interfaces: {} };
const configOf = (...flags: string[]) =>
  buildConfig(loadConfig(parseFlags(['-bind=10.0.0.1', '-data-dir=/d', ...flags], AGENT_FLAGS)), host);

test("a server advertises Consul's server tags and its HTTP address", () => {
  expect(lanTags(configOf('-server', '-bootstrap-expect=3', '-client=0.0.0.0'), 'id-1')).toEqual({
    acls: '0',
    build: '1.16.4:',
    dc: 'dc1',
    expect: '3',
    ft_fs: '1',
    id: 'id-1',
    pc_http: '10.0.0.1:8500',
    pc_version: PRODUCT_VERSION,
    port: '8300',
    pc_level: '11',
    raft_vsn: '3',
    role: 'consul',
    segment: '',
    vsn: '2',
    vsn_max: '3',
    vsn_min: '2',
    wan_join_port: '8302',
  });
});

test('a client advertises role=node and its loopback API, and WAN tags omit LAN-only ones', () => {
  expect(lanTags(configOf(), 'id-2')).toMatchObject({ role: 'node', pc_http: '127.0.0.1:8500' });
  const wan = wanTags(configOf('-server', '-bootstrap'), 'id-3');
  expect(wan).toMatchObject({ role: 'consul', bootstrap: '1' });
  expect(wan).not.toHaveProperty('wan_join_port');
  expect(wan).not.toHaveProperty('pc_http');
});

test('a read replica advertises itself as a non-voter', () => {
  expect(lanTags(configOf('-server', '-read-replica'), 'id-4')).toMatchObject({
    nonvoter: '1',
    read_replica: '1',
  });
});

test('member lists omit Proconsul-specific tags', () => {
  expect(visibleTags({ role: 'node', pc_http: 'x' })).toEqual({ role: 'node' });
});

const self = { nodeName: 'me', nodeId: 'id-me', datacenter: 'dc1' };
const member = (
  name: string,
  tags: Record<string, string>,
  status: GossipMember['status'] = 'alive',
): GossipMember => ({
  name,
  address: '10.0.0.9',
  port: 8301,
  tags: { role: 'node', dc: 'dc1', segment: '', id: `id-${name}`, ...tags },
  status,
  versions: [1, 5, 2, 2, 5, 4],
});

test.each([
  ['fine', [member('a', {}), member('b', {})], undefined],
  [
    'our id',
    [member('a', { id: 'id-me' })],
    "Member 'a' has conflicting node ID 'id-me' with this agent's ID",
  ],
  ['our id, but left', [member('a', { id: 'id-me' }, 'left')], undefined],
  [
    'a duplicate ID',
    [member('a', { id: 'x' }), member('b', { id: 'x' })],
    "Member 'b' has conflicting node ID 'x' with member 'a'",
  ],
  ['another datacenter', [member('a', { dc: 'dc2' })], "Member 'a' part of wrong datacenter 'dc2'"],
  ['a segment', [member('a', { segment: 's' })], "Member 'a' part of wrong segment 's' (expected '')"],
])('LAN members: %s', (_, members, problem) => expect(lanMergeProblem(self, members)).toBe(problem));

test('only servers join the WAN pool', () => {
  expect(wanMergeProblem([member('a', { role: 'consul' })])).toBeUndefined();
  expect(wanMergeProblem([member('a', {})])).toBe("Member 'a' is not a server");
});

test('orphans whose filter does not fit beside the other tags are still announced', () => {
  let meta = encodeTags({ dc: 'x'.repeat(420) });
  const pool = {
    localMember: () => ({ tags: decodeTags(meta) }),
    setTags(tags) {
      meta = encodeTags(tags);
    },
  };
  setTag(pool, 'pc_orphans', nameFilter(['web']));
  expect(mayHaveName(decodeTags(meta).pc_orphans, 'web')).toBe(true);
});
