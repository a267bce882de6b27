import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { runCommand, step } from '../move-step.ts';
import { configForConsul, configForProconsul } from './machine-config.ts';
import { dataFiles, handOver, planReplacements, undo } from './machine-files.ts';
import { droppedCheck, stillExpected } from './machine-node.ts';
import { unitOf } from './machine-units.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'machine-test-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

const at = (path: string) => join(folder, path);
function write(path: string, content: object): void {
  mkdirSync(dirname(at(path)), { recursive: true });
  writeFileSync(at(path), JSON.stringify(content));
}

describe('the configuration', () => {
  const paths = () => ({
    consulConfig: [],
    consulData: '',
    configDir: at('proconsul.d'),
    dataDir: at('proconsul'),
    join: at('join.json'),
  });
  const identity = { NodeName: 'm1', Datacenter: 'dc1', BindAddr: '127.0.0.1' };
  const commandLine = (...args: string[]) => ({
    program: 'consul',
    args: ['-data-dir=consul', ...args],
    folder,
  });
  beforeEach(() => write('join.json', { retry_join: ['192.0.2.1'] }));

  test('has the flags in the order of precedence of an agent, and absolute paths', () => {
    write('c/a.json', { recursors: ['192.0.2.3'], domain: 'file', key_file: 'key.pem', retry_join: ['old'] });
    const line = commandLine('-config-dir', 'c', '-recursor=192.0.2.2', '-domain=flag');
    const { fromData, generated, losses } = configForProconsul(paths(), identity, line);
    expect(JSON.parse(generated.content)).toMatchObject({
      recursors: ['192.0.2.2', '192.0.2.3'],
      domain: 'flag',
      key_file: at('key.pem'),
      retry_join: ['192.0.2.1'],
    });
    expect([fromData, losses.size]).toEqual([at('consul'), 0]);
  });

  test('names what has no effect, and a log file that the -join file does not replace', () => {
    const line = commandLine('-syslog', '-log-file=/var/log/consul/');
    const lost = () => [...configForProconsul(paths(), identity, line).losses.keys()];
    expect(lost()).toEqual(['log_file', 'enable_syslog']);
    write('join.json', { log_file: '/var/log/proconsul/' });
    expect(lost()).toEqual(['enable_syslog']);
  });

  test('names the reported flags of an agent whose command line is unknown', () => {
    write('c/a.json', { data_dir: at('consul') });
    const running = { ...identity, DNSRecursors: ['192.0.2.2'], NodeMeta: { rack: 'r3' } };
    const { losses } = configForProconsul({ ...paths(), consulConfig: [at('c')] }, running, undefined);
    expect([...losses.keys()]).toEqual(['node_meta', 'recursors', 'command-line']);
  });

  test('accepts the forms in which Consul 1.8.7 and 1.16.4 report equal values', () => {
    const line = commandLine(
      ...['-recursor=192.0.2.2', '-recursor=192.0.2.2', '-alt-domain=Corp', '-log-level=err'],
      ...['-node-meta=key:x', '-allow-write-http-from=10.0.0.1/8'],
    );
    const running = {
      ...identity,
      ...{ DNSRecursors: ['192.0.2.2'], DNSAltDomain: 'Corp', Logging: { LogLevel: 'err' } },
      ...{ NodeMeta: { key: 'hidden' }, AllowWriteHTTPFrom: ['10.0.0.0/8'], RPCRateLimit: Number.MAX_VALUE },
      ServerRejoinAgeMax: '168h0m0s',
      ...{ ConnectEnabled: false, SessionTTLMin: '0s', HTTPMaxHeaderBytes: 0 },
    };
    expect(configForProconsul(paths(), running, line).losses).toEqual(new Map());
  });

  test('of a machine that 0.4.0 moved leads back, apart from later changes', () => {
    const settings = { data_dir: at('consul'), disable_host_node_id: true };
    write('c/a.json', settings);
    write('proconsul.d/from-consul.json', { ...settings, data_dir: at('proconsul'), retry_join: ['new'] });
    const lost = () => configForConsul({ ...paths(), consulConfig: [at('c')] }, identity, undefined).losses;
    expect(lost()).toEqual(new Map());
    write('proconsul.d/later.json', { acl: { tokens: { dns: 'secret' } } });
    expect([...lost().keys()]).toEqual(['acl.tokens.dns']);
    write('proconsul.d/later.json', { extended_meta_keys: true });
    expect(lost().get('extended_meta_keys')).toContain('remove it here if Consul has no such setting');
  });
});

describe('the files', () => {
  const handover = () => ({
    config: DEFAULT_CONFIG,
    fromData: at('from'),
    toData: at('to'),
    account: { uid: process.getuid?.() ?? 0, gid: process.getgid?.() ?? 0 },
    release: '1.8.7',
  });

  test('are refused if the next agent would drop a script check or a token', () => {
    write('from/checks/a', { Check: { CheckID: 'a' }, ChkType: { ScriptArgs: ['true'], Interval: 1e9 } });
    write('from/acl-tokens.json', { dns: 'secret' });
    expect(dataFiles(handover()).problems).toEqual([
      "the agent's tokens: dns needs Consul 1.17",
      expect.stringContaining('the check a: Scripts are disabled'),
    ]);
  });

  test('are refused if Consul would skip a check because of its status codes', () => {
    const ChkType = { HTTP: 'http://a/', Interval: 1e9, PassingStatusCodes: [401] };
    write('from/checks/a', { Check: { CheckID: 'a' }, ChkType });
    expect(dataFiles(handover()).problems).toEqual(['the check a: PassingStatusCodes needs Proconsul']);
  });

  test('are refused if Consul cannot store a Meta key', () => {
    write('from/services/a', { Service: { ID: 'a', Service: 'a', Meta: { 'a.b': 'c', team: 'shop' } } });
    const { files, problems } = dataFiles(handover());
    expect(problems).toEqual(['the service a: Consul cannot store the Meta key a.b']);
    expect([...files.values()].map((file) => JSON.parse(file).Service.Meta)).toEqual([{ team: 'shop' }]);
  });

  test('are refused if Consul would never end a maintenance', () => {
    const Check = { CheckID: '_node_maintenance', Type: 'maintenance', Status: 'critical' };
    write('from/checks/a', { Check });
    expect(dataFiles(handover()).problems).toEqual([]);
    write('from/checks/a', { Check: { ...Check, Output: 'Maintenance ends at 2030-01-02T03:04:05Z' } });
    expect(dataFiles(handover()).problems).toEqual([
      expect.stringMatching(/^the check _node_maintenance: Consul would not end .* at 2030-01-02T03:04:05Z/),
    ]);
  });

  test('are restored by any number of undos, whether or not the handover began', () => {
    write('from/services/a', { Service: { ID: 'new' } });
    write('from/acl-tokens.json', { agent: 'secret' });
    write('to/services/b', { old: true });
    const replacements = planReplacements(handover());
    undo(replacements);
    handOver(handover(), replacements, []);
    expect(existsSync(at('to/services/b'))).toBe(false);
    undo(replacements);
    undo(replacements);
    expect(readdirSync(at('to'), { recursive: true })).toEqual(['services', join('services', 'b')]);
  });
});

describe('a started agent', () => {
  const check = (CheckID: string, Status: string, Output = '') => ({
    CheckID,
    ServiceID: 'web',
    Status,
    Output,
  });
  const expected = { Services: [{ ID: 'web' }], Checks: [check('a', 'passing'), check('b', 'passing')] };

  test('has dropped a check only if it has the service', () => {
    const Checks = [check('a', 'critical')];
    expect(droppedCheck({ Services: [{ ID: 'web' }], Checks }, expected)?.CheckID).toBe('b');
    expect(droppedCheck({ Services: [], Checks: [] }, expected)).toBeUndefined();
  });

  test('may have a failed check after a rollback, but none that has not run', () => {
    const local = { ...expected, Checks: [check('a', 'critical', 'refused'), check('b', 'critical')] };
    expect(stillExpected(local, expected).Checks).toMatchObject([
      { Status: 'critical' },
      { Status: 'passing' },
    ]);
  });
});

test.each([
  ['systemctl enable --now consul', 'consul.service'],
  ['/bin/systemctl start consul@a.service', 'consul@a.service'],
  ['systemctl start consul && touch done', undefined],
  ['rc-service consul start', undefined],
])('the unit of `%s` is %s', (command, unit) => {
  expect(unitOf(command)).toBe(unit);
});

test.skipIf(process.platform === 'win32')('a step that ends kills its command', async () => {
  const interruption = new AbortController();
  const io = {
    env: { PATH: process.env.PATH },
    clock: realEnv.clock,
    interrupted: interruption.signal,
  } as CliIo;
  let command: Promise<string>;
  const running = step({ io, timeoutMs: 2 ** 30 }, '', (signal) => {
    command = runCommand(`echo started >${at('flag')}; sleep 1000`, io, signal);
    return command;
  });
  await eventually(() => readFileSync(at('flag'), 'utf8') !== '');
  interruption.abort();
  await expect(running).rejects.toThrow('interrupted');
  await expect(command).rejects.toThrow('killed by SIGKILL');
});
