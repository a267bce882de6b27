import { expect, test } from 'vitest';
import { hasTakenOver } from './takeover.ts';

/** `s1@3` is the server s1 on machine 3. */
const agents = (text: string) =>
  (text.match(/\S+/g) ?? []).map((each) => {
    const [name, host] = each.split('@');
    return { name, role: name.includes('s') ? 'server' : 'client', address: host, url: `http://${host}` };
  });
const PRODUCTION = 's1@1 s2@2 s3@3 c1@4 c2@5 c3@6';

test.each([
  ['one client is reinstalled', PRODUCTION, 's1@11 s2@12 s3@13 c9@4', '', 1, false],
  ['the only client is reinstalled', 's1@1 s2@2 s3@3 c1@4', 's1@11 c1@4', '', 1, false],
  ['the only configured server is reinstalled', PRODUCTION, 's1@1', 's1@1', 1, false],
  ['it joins a cluster with the same node names', PRODUCTION, 's1@11 s2@12 s3@13 s4@1', 's4@1', 1, false],
  ['it gets a new address', PRODUCTION, 's1@11', 's1@11', 1, false],
  ['one of three configured names is reassigned', PRODUCTION, 's7@11 s8@12', 's7@11', 3, false],
  ['half of the clients have moved', 's1@1 c1@4 c2@5 c3@6 c4@7', 's7@11 c1@4 c2@5', '', 1, false],
  ['most clients have moved', PRODUCTION, 's7@11 c1@4 c2@5', '', 1, true],
  ['most servers have lost their disks', PRODUCTION, 's1@1 s2@2', '', 3, true],
  ['the only server restarts empty', 's1@1', 's1@1', 's1@1', 1, true],
  ['it restarts in a new container', 's1@1', 's7@11', 's7@11', 1, true],
  ['it restarts at a new address', 's1@1', 's1@11', 's1@11', 1, true],
  ['pods return at new addresses', PRODUCTION, 's1@11 s2@12 s3@13', 's2@12', 1, true],
  ['a load balancer has new servers', PRODUCTION, 's7@11 s8@12 s9@13', 's8@12', 1, true],
])('%s', (_, former, members, seedServers, seedCount, expected) => {
  const newcomer = { agents: agents(members), seedServers: agents(seedServers), urls: new Set() };
  expect(hasTakenOver(newcomer, agents(former), seedCount)).toBe(expected);
});

test.each(['', 'http://127.0.0.1:8500'])(
  'agents on other machines with the URL %j are in no former place',
  (url) => {
    const at = (text: string) => agents(text).map((agent) => ({ ...agent, url }));
    const takes = (text: string) =>
      hasTakenOver({ agents: at(text), seedServers: [], urls: new Set() }, at(PRODUCTION), 1);
    expect([takes('s1@11 s2@12 c1@14 c2@15'), takes('s1@11 c1@4 c2@5')]).toEqual([false, true]);
  },
);
