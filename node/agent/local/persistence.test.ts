import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createLogger, formatLogLine, silentLogger } from '../../../shared/log.ts';
import type { CheckDefinition, ServiceDefinition } from '../../../shared/model/definitions.ts';
import { reportedMode, withSlashes } from '../../../shared/testing/platform.ts';
import { type SimulatedEnv, simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { fileNameOf } from '../../definitions/registration.ts';
import { Manifest } from '../manifest/manifest.ts';
import { createLocalAgent } from '../registrar/local-agent.ts';
import type { LocalAgent } from '../registrar/types.ts';
import { CALLER, FakeBackend } from '../testing/fake-backend.ts';
import { DefinitionFiles, readFolder } from './definition-files.ts';
import { createPersistence } from './persistence.ts';
import type { Definitions, LocalAgentOptions } from './types.ts';

const API = { source: 'api', replaceExistingChecks: false } as const;
const NOTHING: Definitions = { services: [], checks: [] };

let dataDir: string;
let env: SimulatedEnv;
let backend: FakeBackend;
let lines: string[];

beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'local-agent-'));
  env = simulatedEnv(1);
  backend = new FakeBackend();
  lines = [];
});
afterEach(() => rmSync(dataDir, { recursive: true }));

async function startAgent(
  definitions: Definitions = NOTHING,
  fields: Partial<LocalAgentOptions> = {},
): Promise<LocalAgent> {
  const write = (record: Parameters<typeof formatLogLine>[0]) =>
    lines.push(formatLogLine({ ...record, timeMs: 0 }).slice('1970-01-01T00:00:00.000Z '.length));
  const agent = createLocalAgent({
    ...DEFAULT_CONFIG,
    nodeName: 'n1',
    nodeId: 'id-1',
    dataDir,
    backend,
    env,
    log: createLogger('agent', [{ wants: (level) => level !== 'DEBUG' && level !== 'INFO', write }], () => 0),
    clusterSize: () => 1,
    enableScriptChecks: true,
    enableLocalScriptChecks: true,
    ...fields,
  });
  await agent.start(definitions);
  return agent;
}

const service = (fields: Partial<ServiceDefinition>): ServiceDefinition => ({ Name: 'web', ...fields });
const check = (fields: CheckDefinition): CheckDefinition => fields;
const ttl = (fields: CheckDefinition = {}): CheckDefinition => ({ TTL: 600e9, ...fields });
const pathOf = (folder: string, id: string) => join(dataDir, folder, fileNameOf(id));
const json = (path: string): unknown => JSON.parse(readFileSync(path, 'utf8'));

describe('the files', () => {
  it("use Consul's format, are owner-only, and are written before the registration returns", async () => {
    const agent = await startAgent();
    await agent.registerService(CALLER, service({ Port: 80, Token: 'secret', Checks: [ttl()] }), API);
    const path = pathOf('services', 'web');
    expect(
      withSlashes(path).endsWith(
        '/services/4b5e57f6eb2f42b9039b3d1e13929295f231749c510cbe341cd68036d9af97e2',
      ),
    ).toBe(true);
    expect(statSync(path).mode & 0o777).toBe(reportedMode(0o600));
    expect(json(path)).toEqual({ Token: 'secret', Service: agent.services().get('web'), Source: 'remote' });
    expect(json(pathOf('checks', 'service:web'))).toMatchObject({
      Check: { CheckID: 'service:web', Status: 'critical' },
      ChkType: { TTL: 600_000_000_000, Name: "Service 'web' check" },
      Token: 'secret',
      Source: 'remote',
    });
    await agent.updateTtl(CALLER, 'service:web', 'passing', 'fine');
    await agent.stop();
    expect(json(pathOf('checks/state', 'service:web'))).toEqual({
      CheckID: 'service:web',
      Output: 'fine',
      Status: 'passing',
      Expires: Math.floor((env.clock.nowMs() + 600_000) / 1000),
    });
    expect(readdirSync(join(dataDir, 'services'))).toHaveLength(1);
  });

  it('are removed on deregistration', async () => {
    const agent = await startAgent();
    await agent.registerService(CALLER, service({ Checks: [ttl()] }), API);
    await agent.updateTtl(CALLER, 'service:web', 'passing', '');
    await agent.deregisterService(CALLER, 'web');
    await agent.stop();
    for (const folder of ['services', 'checks/state']) expect(readdirSync(join(dataDir, folder))).toEqual([]);
    expect(readdirSync(join(dataDir, 'checks'))).toEqual(['state']);
  });

  it('are not written for definitions from files', async () => {
    const agent = await startAgent({
      services: [service({ Checks: [ttl()] })],
      checks: [ttl({ Name: 'own' })],
    });
    await agent.stop();
    expect(existsSync(join(dataDir, 'services'))).toBe(false);
    expect(existsSync(join(dataDir, 'checks'))).toBe(false);
  });

  it('fail and roll back the registration if they cannot be written', async () => {
    const agent = await startAgent();
    writeFileSync(join(dataDir, 'services'), 'in the way');
    await expect(agent.registerService(CALLER, service({ Checks: [ttl()] }), API)).rejects.toThrow(
      /^failed to persist definition: /,
    );
    expect(agent.services().size + agent.checks().size).toBe(0);
    await agent.stop();
    expect(readdirSync(join(dataDir, 'checks'))).toEqual([]);
    expect(backend.services.size).toBe(0);
  });
});

describe('a restart', () => {
  it('restores services and checks with their full definitions', async () => {
    const first = await startAgent();
    const full = service({
      ID: 'web-1',
      Tags: ['a', 'b'],
      Meta: { k: 'v', empty: '' },
      Port: 8080,
      Address: '10.0.0.1',
      SocketPath: '/run/web.sock',
      Locality: { Region: 'eu', Zone: 'a' },
      Weights: { Passing: 5, Warning: 0 },
      EnableTagOverride: true,
      Connect: { Native: true },
      Token: 't',
      Checks: [
        check({
          HTTP: 'http://127.0.0.1:1/',
          Interval: 3600e9,
          Timeout: 1500e6,
          Header: { A: ['1', '2'] },
          Method: 'PUT',
          Body: 'b',
          TLSSkipVerify: true,
          DisableRedirects: true,
          FailuresBeforeWarning: 1,
          SuccessBeforePassing: 2,
          FailuresBeforeCritical: 3,
          DeregisterCriticalServiceAfter: 90e9,
          OutputMaxSize: 9,
          Notes: 'n',
        }),
        check({ CheckID: 's', Name: 'script', ScriptArgs: ['true', 'x'], Interval: 3600e9 }),
      ],
    });
    await first.registerService(CALLER, full, API);
    await first.registerCheck(CALLER, ttl({ Name: 'own' }));
    await first.setNodeMaintenance(CALLER, true, 'why');
    const before = [[...first.services()], [...first.checks()].sort()];
    await first.stop();
    const filesBefore = await readFolder(join(dataDir, 'checks'));
    const second = await startAgent();
    expect([[...second.services()], [...second.checks()].sort()]).toEqual(before);
    expect(second.stats()).toEqual({ check_monitors: 1, check_ttls: 1, checks: 4, services: 1 });
    // Decoding and re-encoding gives the same file.
    await second.registerService(CALLER, full, API);
    await second.stop();
    expect(await readFolder(join(dataDir, 'checks'))).toEqual(filesBefore);
    expect(lines).toEqual([]);
  });

  it('preserves the sidecar flag', async () => {
    const first = await startAgent();
    await first.registerService(
      CALLER,
      service({ Port: 1, Connect: { SidecarService: service({ Name: '' }) } }),
      API,
    );
    await first.stop();
    const second = await startAgent();
    await second.deregisterService(CALLER, 'web');
    expect(second.services().size).toBe(0);
    await second.stop();
  });

  it('restores unexpired TTL state, and starts other checks as critical', async () => {
    const first = await startAgent();
    await first.registerCheck(CALLER, ttl({ Name: 'good' }));
    await first.registerCheck(CALLER, ttl({ Name: 'late', TTL: 1e9 }));
    await first.registerCheck(CALLER, ttl({ Name: 'silent', Status: 'passing' }));
    await first.updateTtl(CALLER, 'good', 'warning', 'hm');
    await first.updateTtl(CALLER, 'late', 'passing', 'fine');
    await first.stop();
    env.clock.advance(5_000);
    const second = await startAgent();
    const shown = (id: string) => `${second.checks().get(id)?.Status} ${second.checks().get(id)?.Output}`;
    expect([shown('good'), shown('late'), shown('silent')]).toEqual(['warning hm', 'critical ', 'critical ']);
    await second.stop();
  });

  it('keeps the callers of a check until the check is gone', async () => {
    const defined = { services: [], checks: [ttl({ Name: 'alive' })] };
    const first = await startAgent(defined);
    for (const address of ['192.0.2.1', '192.0.2.2'])
      await first.updateTtl({ ...CALLER, address }, 'alive', 'passing', '');
    await first.stop();
    env.clock.advance(3_600_000);
    const second = await startAgent(defined);
    expect.soft(second.recentCallers('alive')).toEqual(['192.0.2.1', '192.0.2.2']);
    await second.stop();
    await (await startAgent()).stop();
    expect(existsSync(pathOf('checks/state', 'alive'))).toBe(false);
  });

  it('prefers config file definitions and removes the persisted files they replace', async () => {
    const first = await startAgent();
    await first.registerService(
      CALLER,
      service({ Port: 1, Checks: [ttl({ CheckID: 'c', Name: 'api' })] }),
      API,
    );
    await first.updateTtl(CALLER, 'c', 'passing', 'up');
    await first.stop();
    const second = await startAgent({
      services: [service({ Port: 2, Checks: [ttl({ CheckID: 'c', Name: 'file' })] })],
      checks: [],
    });
    expect(second.services().get('web')?.Port).toBe(2);
    expect(second.checks().get('c')).toMatchObject({ Name: 'file', Status: 'passing', Output: 'up' });
    await second.stop();
    expect(existsSync(pathOf('services', 'web'))).toBe(false);
    expect(existsSync(pathOf('checks', 'c'))).toBe(false);
  });

  it('neither re-registers nor removes items that are already in the catalog', async () => {
    const first = await startAgent();
    await first.registerService(CALLER, service({ Port: 1 }), API);
    await first.stop();
    backend.writes.length = 0;
    const second = await startAgent();
    await env.clock.advanceAsync(0);
    expect(backend.log()).toEqual([]);
    await second.stop();
  });

  it('drops a script that is no longer allowed, and a check whose service is gone', async () => {
    const first = await startAgent();
    await first.registerCheck(CALLER, check({ Name: 'script', ScriptArgs: ['true'], Interval: 3600e9 }));
    await first.registerService(CALLER, service({ Checks: [ttl()] }), API);
    await first.stop();
    rmSync(pathOf('services', 'web'));
    const second = await startAgent(NOTHING, { enableScriptChecks: false });
    expect(second.checks().size).toBe(0);
    await second.stop();
    expect(lines.sort()).toEqual([
      `[WARN]  agent: Failed to restore check: check=script error="Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"`,
      `[WARN]  agent: Failed to restore check: check=service:web error="ServiceID \\"web\\" does not exist"`,
    ]);
    expect(readdirSync(join(dataDir, 'checks'))).toEqual([]);
  });

  it('reads the files of Consul itself', async () => {
    mkdirSync(join(dataDir, 'services'));
    mkdirSync(join(dataDir, 'checks'));
    const oldName = join(dataDir, 'services', createHash('md5').update('db').digest('hex'));
    writeFileSync(
      oldName,
      '{"Token":"","Service":{"ID":"db","Service":"db","Tags":null,"Address":"","Meta":null,"Port":5432,"Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false,"Proxy":{"MeshGateway":{},"Expose":{}},"Connect":{},"CreateIndex":0,"ModifyIndex":0},"Source":"remote"}',
    );
    writeFileSync(
      pathOf('checks', 'service:db'),
      `{"Check":{"Node":"old","CheckID":"service:db","Name":"Service 'db' check","Status":"critical","Notes":"","Output":"","ServiceID":"db","ServiceName":"db","ServiceTags":null,"Type":"tcp","Definition":{},"CreateIndex":0,"ModifyIndex":0},"ChkType":{"CheckID":"","Name":"","Status":"","Notes":"","ScriptArgs":null,"HTTP":"","Header":null,"Method":"","Body":"","TCP":"127.0.0.1:1","Interval":3600000000000,"AliasNode":"","AliasService":"","DockerContainerID":"","Shell":"","GRPC":"","GRPCUseTLS":false,"TLSSkipVerify":false,"Timeout":0,"TTL":0,"SuccessBeforePassing":0,"FailuresBeforeCritical":0,"ProxyHTTP":"","ProxyGRPC":"","DeregisterCriticalServiceAfter":0,"OutputMaxSize":0},"Token":"","Source":"remote"}`,
    );
    const agent = await startAgent();
    expect(agent.services().get('db')).toMatchObject({ Port: 5432, Tags: null });
    expect(agent.checks().get('service:db')).toMatchObject({ Node: 'n1', Type: 'tcp', ServiceTags: null });
    expect(lines).toEqual([]);
    expect(existsSync(oldName)).toBe(false);
    await agent.deregisterService(CALLER, 'db');
    await agent.stop();
    expect(readdirSync(join(dataDir, 'services'))).toEqual([]);
  });
});

describe('damage', () => {
  const good = '{"Token":"","Service":{"ID":"web","Service":"web"},"Source":"remote"}';
  const cases: readonly [string, string, RegExp][] = [
    ['services', '', /Failed decoding service file: file=\S+ error=/],
    ['services', good.slice(0, 30), /Failed decoding service file: file=\S+ error=/],
    ['services', 'null', /error="Service.ID is empty"/],
    ['services', '{}', /error="Service.ID is empty"/],
    ['services', '{"Service":{"ID":"","Service":"x"}}', /error="Service.ID is empty"/],
    [
      'services',
      '{"Service":{"ID":"x","Service":"x","Port":"80"}}',
      /error="json: cannot unmarshal string into .*Service.Port of type int"/,
    ],
    [
      'services',
      '{"Service":{"ID":"x","Service":"x","Tags":[1]}}',
      /error="json: cannot unmarshal number into .*Service.Tags of type string"/,
    ],
    ['services', '\u0000\u0001\u0002', /Failed decoding service file/],
    [
      'checks',
      '{"Check":{"CheckID":"c"},"ChkType":{"TTL":"soon"}}',
      /Failed decoding check file: file=\S+ error="time: invalid duration \\"soon\\""/,
    ],
    ['checks', '[]', /error="json: cannot unmarshal array into .*struct"/],
    [
      'checks/state',
      '{"CheckID":"c"}',
      /Failed decoding check state file: file=\S+ error="Status is missing"/,
    ],
  ];
  it.each(cases)('in %s (%j) is logged with the file name and skipped', async (folder, text, expected) => {
    mkdirSync(join(dataDir, 'services'), { recursive: true });
    mkdirSync(join(dataDir, folder), { recursive: true });
    const damaged = join(dataDir, folder, 'damaged');
    writeFileSync(damaged, text);
    writeFileSync(pathOf('services', 'web'), good);
    const agent = await startAgent();
    expect([...agent.services().keys()]).toEqual(['web']);
    expect(lines).toHaveLength(1);
    expect(lines[0]).toMatch(expected);
    expect(lines[0]).toContain(damaged);
    await agent.stop();
    expect(readFileSync(damaged, 'utf8')).toBe(text);
  });

  it('of a service spares the files of its checks', async () => {
    const first = await startAgent();
    await first.registerService(CALLER, service({ Checks: [ttl()] }), API);
    await first.stop();
    writeFileSync(pathOf('services', 'web'), 'broken');
    const second = await startAgent();
    expect(second.checks().size).toBe(0);
    await second.stop();
    expect(existsSync(pathOf('checks', 'service:web'))).toBe(true);
  });

  it.each([
    ['service:web', 1],
    ['service:web:2', 2],
  ])('of the check %s keeps its service from returning as healthy', async (id, count) => {
    const first = await startAgent();
    await first.registerService(CALLER, service({ Checks: Array(count).fill(ttl()) }), API);
    await first.stop();
    truncateSync(pathOf('checks', id), 0);
    const second = await startAgent();
    expect(second.checks().get(id)).toMatchObject({ ServiceID: 'web', Status: 'critical' });
    await second.deregisterCheck(CALLER, id);
    await second.stop();
    expect(second.checks().size).toBe(count - 1);
    expect(existsSync(pathOf('checks', id))).toBe(false);
  });

  it.each([
    ['a registered service', 'web'],
    ['a service from a file', 'db'],
    ['the node', ''],
  ])('of a check with its own ID keeps %s critical until it is registered again', async (_, ServiceID) => {
    const definitions = { services: [service({ Name: 'db' })], checks: [] };
    const own = ttl({ CheckID: 'own', Name: 'own', ServiceID, Status: 'passing' });
    const withAgent = async (use) => {
      const manifest = new Manifest(dataDir, silentLogger);
      await manifest.open();
      const agent = await startAgent(definitions, { manifest });
      await use(agent);
      await agent.stop();
      await manifest.close();
    };
    await withAgent(async (agent) => {
      await agent.registerService(CALLER, service({}), API);
      await agent.registerCheck(CALLER, own);
    });
    truncateSync(pathOf('checks', 'own'), 0);
    await withAgent(() => {});
    await withAgent(async (agent) => {
      await agent.reloadDefinitions(definitions);
      const Output = expect.stringContaining(pathOf('checks', 'own'));
      expect(agent.checks().get('own')).toMatchObject({ ServiceID, Status: 'critical', Output });
      await expect(agent.updateTtl(CALLER, 'own', 'passing', '')).rejects.toMatchObject({ status: 404 });
      await agent.registerCheck(CALLER, own);
      expect(agent.checks().get('own')).toMatchObject({ Status: 'passing', Output: '' });
    });
  });

  it('from an interrupted write is cleaned up', async () => {
    mkdirSync(join(dataDir, 'services'));
    writeFileSync(pathOf('services', 'web'), good);
    writeFileSync(`${pathOf('services', 'web')}.tmp`, good.slice(0, 9));
    const agent = await startAgent();
    expect([...agent.services().keys()]).toEqual(['web']);
    expect(readdirSync(join(dataDir, 'services'))).toHaveLength(1);
    expect(lines).toEqual([]);
    await agent.stop();
  });

  it('that makes a file unreadable is logged too', async () => {
    mkdirSync(join(dataDir, 'services'));
    const path = pathOf('services', 'web');
    writeFileSync(path, good);
    // A sparse file that exceeds Node's read limit.
    truncateSync(path, 2 ** 33);
    const agent = await startAgent();
    expect(lines[0]).toContain(path);
    await agent.stop();
  });
});

describe('writing', () => {
  it('many versions of one file is atomic and ends with the newest', async () => {
    const files = new DefinitionFiles();
    const path = join(dataDir, 'deep', 'file');
    const writes = Array.from({ length: 50 }, (_, i) => files.write(path, `${i}`.repeat(1000), i % 2 === 0));
    await writes[0];
    // Digits repeated a thousand times: a version of any other length would be a torn one.
    expect([1000, 2000]).toContain(readFileSync(path, 'utf8').length);
    await Promise.all(writes);
    expect(readFileSync(path, 'utf8')).toBe('49'.repeat(1000));
  });

  it('and removing apply in call order', async () => {
    const files = new DefinitionFiles();
    const path = join(dataDir, 'file');
    void files.write(path, 'a');
    await files.remove(path);
    expect(existsSync(path)).toBe(false);
    void files.remove(path);
    await files.write(path, 'b');
    expect(readFileSync(path, 'utf8')).toBe('b');
  });

  it('many files concurrently loses none', async () => {
    const files = new DefinitionFiles();
    const names = Array.from({ length: 100 }, (_, i) => `f${i}`);
    for (const name of names) void files.write(join(dataDir, 'd', name), name);
    await files.idle();
    const read = await readFolder(join(dataDir, 'd'));
    expect(read.map((file) => file.content).sort()).toEqual(names.sort());
  });
});

it('a heartbeat replaces a TTL state that was saved while the clock was ahead', async () => {
  const persistence = createPersistence(dataDir, env.clock, silentLogger);
  for (const stepMs of [3_600_000, -3_600_000]) {
    env.clock.jump(stepMs);
    persistence.saveTtlState('beat', 'passing', '', 10_000, []);
  }
  await persistence.close();
  const { ttlStates } = await persistence.load();
  expect(ttlStates.get('beat').expiresAtS).toBe(env.clock.nowMs() / 1000 + 10);
});
