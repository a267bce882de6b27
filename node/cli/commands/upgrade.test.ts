import { afterEach, expect, test } from 'vitest';
import { type Clock, realEnv } from '../../../shared/env.ts';
import { PRODUCT_VERSION } from '../../agent/product-version.ts';
import { type FakeAgent, startFakeAgent } from '../testing/fake-agent.ts';
import { runCli } from '../testing/run-cli.ts';
import { obstacles } from './upgrade.ts';

let agent: FakeAgent | undefined;
afterEach(async () => {
  await agent?.close();
  agent = undefined;
});

const HURRIED: Clock = {
  ...realEnv.clock,
  setTimer: (_delayMs, fire, keepAlive) => realEnv.clock.setTimer(0, fire, keepAlive),
};

type Server = Parameters<typeof obstacles>[0][number];

const server = (Name: string, changes: Partial<Server> = {}): Server => ({
  ID: `id-${Name}`,
  Name,
  Healthy: true,
  Status: Name === 's1' ? 'leader' : 'voter',
  ReadReplica: false,
  version: '1.4.0',
  ...changes,
});
const three = (changes: Partial<Server> = {}) => [server('s1'), server('s2'), server('s3', changes)];

test.each<[string, readonly Server[], string | undefined, string[]]>([
  ['all is well', three(), 's2', []],
  ['the leader can be stopped too', three(), 's1', []],
  ['any one', three(), undefined, []],
  ['the server to stop is already down', three({ Healthy: false }), 's3', []],
  [
    'another is down',
    three({ Healthy: false }),
    's2',
    ['without s2, 1 of 3 voters would remain, but a quorum needs 2', 's3 is down or has not caught up'],
  ],
  ['alone', [server('s1')], 's1', ['without s1, 0 of 1 voters would remain, but a quorum needs 1']],
  ['a new one', [...three(), server('s4', { Status: 'non-voter' })], 's2', ['s4 has no vote yet']],
  ['a read replica', [...three(), server('r', { Status: 'non-voter', ReadReplica: true })], 's2', []],
  [
    'a server of unknown version',
    three({ version: '' }),
    's2',
    ['the version of s3 is unknown: the token may lack node:read'],
  ],
  [
    'a downgrade',
    three({ version: '1.10.0' }),
    's2',
    ['s3 runs 1.10.0: this program, 1.5.0, may be unable to read its data'],
  ],
  ['the release before', three({ version: '0.9.0' }), 's2', []],
])('%s', (_, servers, stopped, reasons) => {
  expect(
    obstacles(
      servers,
      servers.find(({ Name }) => Name === stopped),
      '1.5.0',
    ),
  ).toEqual(reasons);
});

test.each([
  ['1.4.0', '3.0.0', true],
  ['1.4.0', '2.0.0', false],
  ['0.1.0', '0.3.0', true],
  ['0.1.0', '0.2.9', false],
])('upgrading from %s to %s skips a release: %s', (version, own, isSkipping) => {
  const servers = [server('s1', { version }), server('s2', { version: own }), server('s3', { version: own })];
  expect(obstacles(servers, undefined, own)).toEqual(
    isSkipping ? [`s1 runs ${version}: upgrade to the release between that and ${own} first`] : [],
  );
});

async function check(servers: readonly Server[], name?: string, clients = []) {
  await agent?.close();
  agent = await startFakeAgent({
    'GET /v1/operator/autopilot/state': {
      body: { Servers: Object.fromEntries(servers.map(({ version: _, ...each }) => [each.ID, each])) },
    },
    'GET /v1/internal/proconsul/pool': {
      body: [...servers.map(({ ID: id, version }) => ({ id, version })), ...clients],
    },
  });
  const { code, err, out } = await runCli(['upgrade', 'check', ...(name ? [name] : [])], {
    ...agent,
    clock: HURRIED,
  });
  return [code, out + err];
}

test('sets the exit code and prints the obstacles or the next server', async () => {
  // Sorts before every patch version of this release.
  const version = PRODUCT_VERSION.replace(/\.\d+$/, '');
  const old = three().map((each) => ({ ...each, version }));
  expect(await check(old, 'id-s2')).toEqual([0, 's2 may be stopped now\n']);
  expect(await check(old)).toEqual([0, 'Any server may be stopped now; next is s2\n']);
  const done = old.map((each) => ({ ...each, version: PRODUCT_VERSION }));
  expect(await check(done)).toEqual([0, `All servers run ${PRODUCT_VERSION}\n`]);
  const clients = [
    { node: 'c1', status: 'alive', version: '0.11.0-rc.1' },
    { node: 'c2', status: 'alive', version: PRODUCT_VERSION },
  ];
  expect(await check(done, undefined, clients)).toEqual([
    0,
    `All servers run ${PRODUCT_VERSION}\nClient agent c1 runs 0.11.0-rc.1\n`,
  ]);
  expect(await check(old.slice(0, 1))).toEqual([
    1,
    expect.stringMatching(/^Not now:\n {2}without one more, 0 of 1/),
  ]);
  expect(await check(old, 's9')).toEqual([1, 'No server "s9"\n']);
});

test('names the live agents that the new servers would refuse', async () => {
  const servers = three().map((each) => ({ ...each, version: PRODUCT_VERSION }));
  const clients = [
    { node: 'c1', status: 'alive', version: '0.10.0' },
    { node: 'c2', status: 'alive', version: '0.11.0' },
    { node: 'c3', status: 'left', version: '0.9.0' },
  ];
  expect(await check(servers, 's1', clients)).toEqual([
    1,
    expect.stringContaining('would refuse c1 (0.10.0). Upgrade every member to 0.11.0 first'),
  ]);
});
