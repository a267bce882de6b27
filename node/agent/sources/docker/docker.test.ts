import { PassThrough } from 'node:stream';
import { describe, expect, onTestFinished, test } from 'vitest';
import { noKnownServers } from '../../../../shared/errors.ts';
import { unmanagedReason } from '../../../../shared/instances/unmanaged.ts';
import { createLogger, formatLogLine, silentLogger } from '../../../../shared/log.ts';
import { turns } from '../../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../../shared/testing/simulated-env.ts';
import { TRUSTED } from '../../../acl/caller.ts';
import { ALLOW_ALL_RESOLVER, aclNotFound } from '../../../acl/caller-resolver.ts';
import { createRemoteTokens } from '../../../acl/remote-tokens.ts';
import { DEFAULT_CONFIG } from '../../../config/testing/default-config.ts';
import { Metrics } from '../../../lib/metrics.ts';
import { createLocalAgent } from '../../registrar/local-agent.ts';
import { CALLER, FakeBackend } from '../../testing/fake-backend.ts';
import { parseContainer } from './container.ts';
import { containerInstances, type DockerHost } from './container-instances.ts';
import { removeLeftovers, startDockerRegistration } from './docker.ts';

const HOST = { nodeName: 'n1', advertiseAddress: '10.0.0.1', docker: { ...DEFAULT_CONFIG.docker } };
const bound = (HostPort: string, HostIp = '0.0.0.0') => ({ HostIp, HostPort });

/** An excerpt of `docker inspect`. Labels are given without `SERVICE_`. */
function inspected(
  labels: Record<string, string>,
  { Config = {}, NetworkSettings = {}, ...more }: Record<string, object | string> = {},
) {
  const Labels = Object.fromEntries(
    Object.entries(labels).map(([name, value]) => [`SERVICE_${name}`, value]),
  );
  return {
    Id: 'c1',
    Name: '/app',
    State: { Running: true, StartedAt: '2023-01-01T00:00:00.123456789Z' },
    Config: Object.assign({ Labels }, Config),
    NetworkSettings: Object.assign(
      {
        Ports: { '80/tcp': [bound('32769', '::'), bound('32768')] },
        Networks: { front: { IPAddress: '172.18.0.2' } },
      },
      NetworkSettings,
    ),
    ...more,
  };
}

describe('labels', () => {
  const derive = (containers: object[], docker: Partial<DockerHost['docker']> = {}) =>
    containerInstances(
      containers.map((each) => ({ ...parseContainer(each), isStopping: false })),
      { ...HOST, docker: { ...HOST.docker, ...docker } },
      false,
    );
  const outline = (...args: Parameters<typeof derive>) => {
    const { instances, problems } = derive(...args);
    return [
      ...instances.map(({ id, definition: { Name, Address, Port } }) => `${id} ${Name} ${Address}:${Port}`),
      ...problems.map(({ error }) => error),
    ];
  };
  const NAME = 'web';
  const several = {
    NetworkSettings: { Ports: { '80/tcp': [bound('1')], '53/udp': [bound('2', '10.0.0.9')], '9/tcp': null } },
  };
  const twoNetworks = {
    NetworkSettings: { Networks: { front: { IPAddress: '172.18.0.2' }, back: { IPAddress: '172.19.0.2' } } },
  };
  const own = { address: 'container' } as const;

  test.for([
    ['no name', inspected({ TAGS: 'a' }), {}, []],
    ['a published port', inspected({ NAME }), {}, ['n1:app:80 web 10.0.0.1:32768']],
    ["the container's address", inspected({ NAME, ID: 'x' }), own, ['x web 172.18.0.2:80']],
    [
      'several ports',
      inspected({ NAME }, several),
      {},
      ['n1:app:80 web-80 10.0.0.1:1', 'n1:app:53:udp web-53 10.0.0.9:2'],
    ],
    ['a name for one port', inspected({ '80_NAME': 'www' }, several), {}, ['n1:app:80 www 10.0.0.1:1']],
    [
      'an ignored port',
      inspected({ NAME, '53_IGNORE': 'yes' }, several),
      {},
      ['n1:app:80 web-80 10.0.0.1:1'],
    ],
    ['an ignored container', inspected({ NAME, IGNORE: '1' }), {}, []],
    [
      'an exception to SERVICE_IGNORE',
      inspected({ IGNORE: 'true', '80_IGNORE': 'false', '80_NAME': NAME }, several),
      {},
      ['n1:app:80 web 10.0.0.1:1'],
    ],
    ['an empty name', inspected({ NAME, '80_NAME': '' }), {}, ['every port is ignored or has an empty name']],
    [
      "a label for the host's port",
      inspected({ NAME, '32768_CHECK_HTTP': '/' }),
      {},
      ['n1:app:80 web 10.0.0.1:32768', 'SERVICE_32768_CHECK_HTTP: the container has no port 32768'],
    ],
    [
      'two checks',
      inspected({ NAME, CHECK_TCP: 'true', CHECK_HTTP: '/' }),
      {},
      ['SERVICE_CHECK_HTTP: conflicts with SERVICE_CHECK_TCP'],
    ],
    [
      'an unpublished port',
      inspected({ '9_NAME': 'x' }, several),
      {},
      ['SERVICE_9_NAME: port 9 is not published'],
    ],
    [
      'two networks',
      inspected({ NAME }, twoNetworks),
      own,
      ['it is on several networks: set docker.network to choose one'],
    ],
    [
      'a chosen network',
      inspected({ NAME }, twoNetworks),
      { ...own, network: 'back' },
      ['n1:app:80 web 172.19.0.2:80'],
    ],
    [
      'another network',
      inspected({ NAME }),
      { ...own, network: 'back' },
      ['it has no address on the network back'],
    ],
    [
      'host networking',
      inspected({ '81_NAME': 'x' }, { HostConfig: { NetworkMode: 'host' } }),
      {},
      ['n1:app:81 x 10.0.0.1:81'],
    ],
  ] as const)('%s', ([, container, docker, expected]) => {
    expect(outline([container], docker)).toEqual(expected);
  });

  test("a container in another's network namespace has that one's published ports", () => {
    const more = {
      Id: 'c2',
      Name: '/side',
      HostConfig: { NetworkMode: 'container:c1' },
      NetworkSettings: { Ports: {} },
    };
    expect(outline([inspected({}), inspected({ '80_NAME': 'x' }, more)])).toEqual([
      'n1:side:80 x 10.0.0.1:32768',
    ]);
  });

  test('labels override variables, which never become Meta', () => {
    const Env = [
      'SERVICE_NAME=other',
      'SERVICE_TAGS=a=1,b',
      'SERVICE_PASSWORD=secret',
      'SERVICE_80_KEY=secret',
    ];
    const [instance] = derive([inspected({ NAME, TEAM: 'red' }, { Config: { Env } })]).instances;
    expect(instance?.definition).toMatchObject({ Name: 'web', Tags: ['a=1', 'b'] });
    expect(instance?.definition.Meta).toEqual({ team: 'red', 'proconsul-owner': 'source:docker' });
  });

  test.for([
    [
      { CHECK_HTTP: '/up', CHECK_TIMEOUT: '1s' },
      { HTTP: 'http://10.0.0.1:32768/up', Interval: 10e9, Timeout: 1e9 },
    ],
    [
      { CHECK_HTTPS: '/', CHECK_HTTPS_METHOD: 'HEAD' },
      { HTTP: 'https://10.0.0.1:32768/', Method: 'HEAD', Interval: 10e9 },
    ],
    [
      { CHECK_HTTP: '/', CHECK_PASSING_STATUS_CODES: '302, 401' },
      {
        HTTP: 'http://10.0.0.1:32768/',
        PassingStatusCodes: [302, 401],

        Interval: 10e9,
      },
    ],
    [
      { CHECK_TCP: 'true', CHECK_INTERVAL: '3s' },
      { TCP: '10.0.0.1:32768', Interval: 3e9 },
    ],
    [
      { CHECK_GRPC: 'true', CHECK_GRPC_USE_TLS: 'true' },
      { GRPC: '10.0.0.1:32768', GRPCUseTLS: true, Interval: 10e9 },
    ],
    [
      { CHECK_TTL: '30s', CHECK_INITIAL_STATUS: 'passing' },
      { TTL: 30e9, Status: 'passing' },
    ],
  ])('%j declares a check', ([labels, check]) => {
    const [instance] = derive([inspected({ NAME, ...(labels as object) })]).instances;
    expect(instance?.definition.Checks?.[1]).toEqual({ ...check, CheckID: 'service:n1:app:80' });
  });

  test.for([
    ['CHECK_SCRIPT', 'true'],
    ['80_CHECK_CMD', 'true'],
    ['CHECK_HTTP', '@other.example/'],
    ['CHECK_TTL', '30'],
    ['CHECK_HTPP', '/'],
    ['A.B', 'x'],
    ['NAME', 'Consul'],
  ])('SERVICE_%s=%s is refused', ([name = '', value = '']) => {
    expect(outline([inspected({ NAME, [name]: value })])).toEqual([
      expect.stringContaining(`SERVICE_${name}: `),
    ]);
  });

  test.for([
    ['', 15],
    ['SIGQUIT', 3],
    ['winch', 28],
    ['10', 10],
    ['SIGRTMIN+3', 37],
  ] as const)('the stop signal %j is %d', ([StopSignal, number]) => {
    expect(parseContainer({ Config: { StopSignal } }).stopSignal).toBe(number);
  });
});

describe('registration', () => {
  const ID = 'n1:app:80';

  /** @param inherited the IDs of instances that an earlier run of the agent has registered */
  async function start(
    first: object,
    second?: object,
    inherited: string[] = [],
    callers = ALLOW_ALL_RESOLVER,
  ) {
    const env = simulatedEnv(1);
    const lines: string[] = [];
    const sink = {
      wants: () => true,
      write: (record: Parameters<typeof formatLogLine>[0]) => void lines.push(formatLogLine(record)),
    };
    const log = createLogger('agent', [sink], () => 0);
    const backend = new FakeBackend();
    const local = createLocalAgent({
      ...DEFAULT_CONFIG,
      ...HOST,
      nodeId: 'id',
      dataDir: undefined,
      backend,
      env,
      log,
      clusterSize: () => 1,
      createProbe: () => async () => ({ status: 'passing', output: '' }),
    });
    await local.start({
      services: [{ ID: 'taken', Name: 'from-file' }],
      checks: [{ CheckID: 'docker:x', Name: 'x', TTL: 1e9 }],
    });
    const Meta = { 'proconsul-owner': 'source:docker' };
    for (const ID of inherited)
      await local.registerService(CALLER, { ID, Name: 'web', Meta }, { source: 'api' });
    let events = new PassThrough({ objectMode: true });
    const world = {
      local,
      lines,
      backend,
      container: first as object | undefined,
      second,
      isDaemonGone: false,
      port: 'open',
      probes: 0,
      log,
      output: () => local.checks().get(`docker:${ID}`)?.Output,
      async loseDaemon() {
        world.isDaemonGone = true;
        events.destroy(new Error('closed'));
        await world.wait(1);
      },
      status: () => local.checks().get(`docker:${ID}`)?.Status,
      async emit(Action: string, Attributes = {}) {
        events.write({
          Type: 'container',
          Action,
          Actor: { ID: 'c1', Attributes },
          timeNano: env.clock.nowMs() * 1e6,
        });
        await world.wait(1);
      },
      /** Forgets everything but the registrations, as a restart of the agent does. */
      async restart() {
        stop();
        stop = follow();
        await world.wait(2);
      },
      async wait(steps: number, stepMs = 1000) {
        for (let step = 0; step < steps; step++) {
          await turns(3);
          env.clock.advance(stepMs);
          await turns(3);
        }
      },
    };
    const connect = async () => ({
      list: async () =>
        Object.entries({ c1: world.container, c2: world.second }).flatMap(([id, container]) =>
          container instanceof Error || parseContainer(container).isRunning ? id : [],
        ),
      async inspect(id: string) {
        const result = id === 'c1' ? world.container : world.second;
        return result instanceof Error ? Promise.reject(result) : result;
      },
      async events() {
        if (world.isDaemonGone) throw new Error('no daemon');
        events = new PassThrough({ objectMode: true });
        return events;
      },
    });
    const probe = async () => {
      world.probes++;
      return { status: world.port === 'open' ? 'passing' : 'critical', isRefused: world.port === 'closed' };
    };
    const options = { config: HOST, env, log, local, connect, probe, metrics: new Metrics() };
    const follow = () => startDockerRegistration({ ...options, callers, token: () => '' });
    let stop = follow();
    onTestFinished(() => {
      stop();
      return local.stop();
    });
    await world.wait(2);
    return world;
  }

  const withoutServers = createRemoteTokens({
    ...DEFAULT_CONFIG.acl,
    defaultPolicy: 'deny',
    fetchToken: () => Promise.reject(noKnownServers()),
    clock: simulatedEnv(1).clock,
    log: silentLogger,
  });
  test.for([
    ['a client agent has not joined yet', withoutServers, /INFO.*container app: waiting for a server/],
    [
      'a server has not loaded its state yet',
      () => Promise.reject(aclNotFound()),
      /WARN.*docker.token: ACL not found/,
    ],
  ])(
    'a container is registered within seconds of its token being resolved, after %s',
    async ([, early, logged]) => {
      let resolve = early;
      const world = await start(inspected({ NAME: 'web' }), undefined, [], (secret) => resolve(secret));
      await world.wait(20);
      expect(world.status()).toBeUndefined();
      resolve = () => TRUSTED;
      await world.wait(8);
      expect(world.status()).toBe('passing');
      expect(world.lines.filter((line) => line.includes('container app'))).toEqual([
        expect.stringMatching(logged),
      ]);
    },
  );

  test.for(['closed', 'silent'])(
    'without the daemon, a port that becomes %s is critical until it opens',
    async (port) => {
      const world = await start(inspected({ NAME: 'web' }));
      await world.wait(30);
      expect(world.probes).toBe(1);
      await world.loseDaemon();
      await world.wait(15);
      expect([world.status(), world.output()]).toEqual([
        'passing',
        expect.stringMatching(/unreachable.*open/),
      ]);
      for (const [state, status] of [
        [port, 'critical'],
        ['open', 'passing'],
        [port, 'critical'],
      ]) {
        world.port = state;
        await world.wait(15);
        expect(world.status()).toBe(status);
      }
      world.isDaemonGone = false;
      await world.wait(10);
      expect([world.status(), world.output()]).toEqual(['passing', 'The container is running']);
    },
  );

  const udp = { NetworkSettings: { Ports: { '80/udp': [bound('1')] } } };
  const paused = { State: { Running: true, Paused: true, StartedAt: '2023-01-01T00:00:00Z' } };
  test.for([
    ['a port that the agent has never reached', inspected({ NAME: 'web' }), 'closed', 'closed', 'passing'],
    ['a UDP port', inspected({ NAME: 'web', ID }, udp), 'open', 'closed', 'passing'],
    ['a paused container', inspected({ NAME: 'web' }, paused), 'open', 'open', 'critical'],
    [
      'an instance with a network check',
      inspected({ NAME: 'web', CHECK_TCP: 'true' }),
      'open',
      'closed',
      'passing',
    ],
  ])('without the daemon, %s keeps its status', async ([, container, before, after, status]) => {
    const world = await start(container);
    world.port = before;
    await world.wait(10);
    await world.loseDaemon();
    world.port = after;
    await world.wait(30);
    expect(world.status()).toBe(status);
  });

  test('an agent that restarts without the daemon probes its persisted instances, and trusts only a refusal', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    await world.loseDaemon();
    for (const [port, status] of [
      ['silent', 'passing'],
      ['closed', 'critical'],
      ['open', 'passing'],
    ]) {
      world.port = port;
      await world.restart();
      await world.wait(15);
      expect(world.status(), port).toBe(status);
    }
  });

  test('without Docker registration, only its own instances are removed', async () => {
    const { lines, local, log } = await start(inspected({ NAME: 'web' }));
    const Meta = { 'proconsul-owner': 'source:docker' };
    await local.registerService(CALLER, { ID: 'copied', Name: 'web', Meta }, { source: 'api' });
    const Checks = [{ CheckID: 'docker:filed', TTL: 1e9 }];
    await local.reloadDefinitions({ services: [{ ID: 'filed', Name: 'web', Meta, Checks }], checks: [] });
    await removeLeftovers(local, '', log);
    expect([...local.services().keys()].sort()).toEqual(['copied', 'filed']);
    expect(lines.at(-1)).toMatch(/Docker registration is off.*n1:app:80/);
  });

  test('a name that DNS cannot carry is logged once', async () => {
    const world = await start(inspected({ NAME: 'web.v2' }));
    await world.wait(2, 60_000);
    expect(world.status()).toBe('passing');
    expect(world.lines.filter((line) => line.includes('web.v2'))).toEqual([
      expect.stringMatching(/container app .* available only through the HTTP API/),
    ]);
  });

  test('a stop takes effect although the container cannot be inspected', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    world.container = new Error('timed out');
    await world.emit('kill', { signal: '1' });
    await world.wait(2, 60_000);
    expect(world.status()).toBe('passing');
    await world.emit('kill', { signal: '15' });
    await world.wait(2, 60_000);
    expect(world.status()).toBe('critical');
    await world.emit('die');
    expect(world.status()).toBeUndefined();
  });

  test.for([
    ['responds', inspected({ NAME: 'web' }, { Id: 'c2', Name: '/hung' }), ['n1:hung:80', 'taken']],
    ['is gone', undefined, ['taken']],
  ] as const)(
    'a container that hangs at startup delays only pruning, until it %s',
    async ([, later, kept]) => {
      const inherited = ['n1:gone:80', 'n1:hung:80'];
      const world = await start(inspected({ NAME: 'web' }), new Error('timed out'), inherited);
      const ids = () => [...world.local.services().keys()].sort();
      await world.wait(2, 60_000);
      expect(ids()).toEqual([ID, ...inherited, 'taken']);
      await world.emit('die');
      expect(ids()).toEqual([...inherited, 'taken']);
      world.second = later;
      await world.wait(2, 60_000);
      expect(ids()).toEqual(kept);
    },
  );

  test('the mirror check never expires, and maintenance mode outlasts a new address', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    await world.local.setServiceMaintenance(CALLER, ID, true, '');
    await world.wait(50, 1_800_000);
    expect(world.lines.filter((line) => line.includes('missed TTL') && line.includes(ID))).toEqual([]);
    world.container = inspected({ NAME: 'web' }, { NetworkSettings: { Ports: { '80/tcp': [bound('1')] } } });
    await world.emit('start');
    expect([world.local.services().get(ID)?.Port, world.status()]).toEqual([1, 'passing']);
    expect(world.local.checks().has(`_service_maintenance:${ID}`)).toBe(true);
  });

  const EXITED = { State: { Running: false }, NetworkSettings: { Ports: {} } };
  const RESTARTED = { State: { Running: true, StartedAt: '2023-02-01T00:00:00Z' } };
  const inMaintenance = ({ local }: Awaited<ReturnType<typeof start>>) =>
    [...local.checks().values()].flatMap(({ Type, ServiceID, Notes }) =>
      Type === 'maintenance' ? `${ServiceID} ${Notes}` : [],
    );

  test.for([
    [{ NAME: 'web' }, 'destroy', ID],
    [{ NAME: 'web', ID: 'web' }, 'remove', 'web'],
  ] as const)('with %j, maintenance mode lasts until the event %s', async ([labels, removal, id]) => {
    const world = await start(inspected(labels));
    const state = () => [world.local.checks().get(`docker:${id}`)?.Status, ...inMaintenance(world)];
    await world.local.setServiceMaintenance(CALLER, id, true, 'repair');
    world.container = inspected(labels, EXITED);
    await world.emit('die');
    await world.wait(2, 60_000);
    await world.restart();
    expect(state()).toEqual(['critical', `${id} repair`]);
    world.container = inspected(labels, RESTARTED);
    await world.emit('start');
    expect(state()).toEqual(['passing', `${id} repair`]);
    world.container = undefined;
    await world.emit(removal);
    expect(state()).toEqual([undefined]);
  });

  test('a stopped container is deregistered when its maintenance mode ends', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    await world.local.setServiceMaintenance(CALLER, ID, true, '');
    world.container = inspected({ NAME: 'web' }, EXITED);
    await world.emit('die');
    await world.local.setServiceMaintenance(CALLER, ID, false, '');
    await world.wait(2, 60_000);
    expect(world.status()).toBeUndefined();
  });

  test.for([false, true])(
    'a rename never changes discovery (maintenance mode: %s)',
    async (isInMaintenance) => {
      const labels = { NAME: 'web', CHECK_TTL: '1h' };
      const world = await start(inspected(labels));
      const { backend, local } = world;
      await local.updateTtl(CALLER, `service:${ID}`, 'passing', '');
      await local.setServiceMaintenance(CALLER, ID, isInMaintenance, 'repair');
      await world.wait(5);
      const isDiscovered = () =>
        [...backend.services.values()].some(
          ({ ID, Service }) =>
            Service === 'web' &&
            [...backend.checks.values()].every(
              ({ ServiceID, Status }) => ServiceID !== ID || Status === 'passing',
            ),
        );
      const seen = new Set([isDiscovered()]);
      backend.delay = async () => void seen.add(isDiscovered());
      world.container = inspected(labels, { Name: '/new' });
      await world.emit('rename');
      await world.wait(5);
      expect([...seen.add(isDiscovered())]).toEqual([!isInMaintenance]);
      expect([...backend.services.keys()].sort()).toEqual(['n1:new:80', 'taken']);
      expect(inMaintenance(world)).toEqual(isInMaintenance ? ['n1:new:80 repair'] : []);
    },
  );

  test('a renamed container keeps the end of its maintenance', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    const outputOf = (id) => world.local.checks().get(`_service_maintenance:${id}`)?.Output;
    await world.local.setServiceMaintenance(CALLER, ID, true, 'repair', false, 600_000);
    const output = outputOf(ID);
    await world.wait(3, 1234);
    world.container = inspected({ NAME: 'web' }, { Name: '/new' });
    await world.emit('rename');
    expect([outputOf(ID), outputOf('n1:new:80')]).toEqual([undefined, output]);
    await world.wait(11, 60_000);
    expect(inMaintenance(world)).toEqual([]);
  });

  test('maintenance mode follows a container whose name another has taken while the agent was down', async () => {
    const world = await start(inspected({ NAME: 'web' }));
    await world.local.setServiceMaintenance(CALLER, ID, true, 'repair');
    world.container = inspected({ NAME: 'web' }, { Name: '/old' });
    world.second = inspected({ NAME: 'web' }, { Id: 'c2' });
    await world.restart();
    expect([world.status(), ...inMaintenance(world)]).toEqual(['passing', 'n1:old:80 repair']);
  });

  test.for([
    ['TAKEN', 'the ID TAKEN is in use by another source'],
    ['x', 'the check ID docker:x is in use'],
    ['consul', 'reserved for the servers'],
  ])('SERVICE_ID=%s replaces nothing', async ([ID = '', reason = '']) => {
    const world = await start(inspected({ NAME: 'web', ID }));
    await world.wait(2, 60_000);
    expect([...world.local.services().values()].map(({ Service }) => Service)).toEqual(['from-file']);
    expect(world.lines.filter((line) => line.includes('container app'))).toEqual([
      expect.stringContaining(reason),
    ]);
  });

  test('apply, export and the web UI leave the instance to Docker', async () => {
    const own = (await start(inspected({ NAME: 'web' }))).local.ownDefinition(ID);
    expect(own && unmanagedReason(own)).toContain('managed by Docker');
  });

  test('a reaped instance returns only when its container is restarted', async () => {
    const labels = { NAME: 'web', CHECK_TTL: '1s', CHECK_DEREGISTER_AFTER: '1m' };
    const world = await start(inspected(labels));
    await world.wait(10, 30_000);
    expect(world.lines.filter((line) => line.includes('deregistered service'))).toHaveLength(1);
    expect(world.status()).toBeUndefined();
    world.container = inspected(labels, { State: { Running: true, StartedAt: '2023-02-01T00:00:00Z' } });
    await world.emit('start');
    expect(world.status()).toBe('passing');
  });
});
