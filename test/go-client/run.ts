/**
 * Runs the test suite of Consul's Go client against the built agent:
 * `node test/go-client/run.ts [PATTERN [GO_TEST_FLAG...]]`.
 * `exceptions.txt` lists the expected failures with their reasons; a listed test that passes fails the run.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NODE_FLAGS } from '../../launch/tethered-process.ts';

const CLIENT = 'github.com/hashicorp/consul/api';
const SDK = 'github.com/hashicorp/consul/sdk';
/** Concurrent agents. They are mostly idle. */
const PARALLEL = 6;

/** One line of `go test -json` output. */
interface TestEvent {
  readonly Action: 'run' | 'output' | 'pass' | 'fail' | 'skip' | string;
  readonly Test?: string;
  readonly Output?: string;
}

const folder = import.meta.dirname;
/** Laid out as in Consul's repository, because the tests look for certificates beside the client's folder. */
const work = mkdtempSync(join(tmpdir(), 'go-client-'));
const agent = [process.execPath, join(folder, '../../dist/node/main.js')] as const;

try {
  unpack();
  runTimedTestsAlone();
  makeCertificates();
  process.exitCode = reportResults(runTests()) ? 0 : 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}

function unpack(): void {
  const go = (...args: string[]) => execFileSync('go', args, { cwd: folder, encoding: 'utf8' }).trim();
  go('mod', 'download', CLIENT, SDK);
  for (const [module, name] of [
    [CLIENT, 'api'],
    [SDK, 'sdk'],
  ] as const) {
    cpSync(go('list', '-m', '-f', '{{.Dir}}', module), join(work, name), { recursive: true });
  }
  // Go keeps its modules read-only.
  execFileSync('chmod', ['-R', 'u+w', work]);
  go('mod', 'edit', '-replace', `${SDK}=../sdk`, join(work, 'api/go.mod'));
  patchStartupWait(join(work, 'sdk/testutil/server.go'));
  for (const name of ['esm_test.go', 'lock_interop_test.go'])
    cpSync(join(folder, name), join(work, 'api', name));
}

/**
 * Replaces the test server's fixed two-second startup wait with polling that ends when the agent is ready.
 */
function patchStartupWait(source: string): void {
  let text = readFileSync(source, 'utf8');
  for (const [from, to] of [
    ['retry.TwoSeconds()', '&retry.Timer{Timeout: time.Minute, Wait: 25 * time.Millisecond}'],
    ['resp.Body.Close()\n\n\t\tfailed = false', 'resp.Body.Close()\n\n\t\treturn nil'],
  ] as const) {
    if (!text.includes(from)) throw new Error(`${source} has changed: ${from} not found`);
    text = text.replace(from, to);
  }
  writeFileSync(source, text);
}

/** These tests allow 250 ms for several requests, which other tests' starting agents can use up. */
function runTimedTestsAlone(): void {
  for (const name of ['lock_test.go', 'semaphore_test.go']) {
    const source = join(work, 'api', name);
    const text = readFileSync(source, 'utf8');
    const serial = text.replace(/(OneShot\(t \*testing\.T\) \{\n)\tt\.Parallel\(\)\n/, '$1');
    if (serial === text) throw new Error(`${source} has changed: no parallel OneShot test`);
    writeFileSync(source, serial);
  }
}

function makeCertificates(): void {
  const made = join(work, 'test/client_certs');
  mkdirSync(made, { recursive: true });
  const tls = (...args: string[]) => execFileSync(agent[0], [agent[1], 'tls', ...args], { cwd: made });
  tls('ca', 'create');
  tls('cert', 'create', '-server', '-additional-dnsname=consul.test');
  tls('cert', 'create', '-client');
  for (const name of ['server', 'client']) {
    renameSync(join(made, `dc1-${name}-consul-0.pem`), join(made, `${name}.crt`));
    renameSync(join(made, `dc1-${name}-consul-0-key.pem`), join(made, `${name}.key`));
  }
  renameSync(join(made, 'consul-agent-ca.pem'), join(made, 'rootca.crt'));
  for (const [from, to] of [
    ['client.crt', 'hostname/Alice.crt'],
    ['client.key', 'hostname/Alice.key'],
    ['rootca.crt', 'hostname/CertAuth.crt'],
    ['rootca.crt', 'ca_path/rootca.crt'],
  ] as const) {
    cpSync(join(made, from), join(work, 'test', to));
  }
}

function runTests(): TestEvent[] {
  const consul = join(work, 'consul');
  // Each test asks for the version before it starts its agent.
  const version = join(work, 'version.json');
  writeFileSync(version, execFileSync(agent[0], [agent[1], 'version', '-format=json']));
  const script = `#!/bin/sh
[ "$*" != 'version -format=json' ] || exec cat "${version}"
[ "$1" != agent ] || exec "${agent[0]}" ${NODE_FLAGS.join(' ')} "${join(folder, 'agent.ts')}" "$@"
exec "${agent[0]}" "${agent[1]}" "$@"
`;
  writeFileSync(consul, script);
  chmodSync(consul, 0o755);
  const { stdout } = spawnSync(
    'go',
    [
      'test',
      '-json',
      '-mod=mod',
      '-vet=off',
      '-trimpath',
      '-timeout=15m',
      `-parallel=${PARALLEL}`,
      `-run=${process.argv[2] ?? '.'}`,
      ...process.argv.slice(3),
    ],
    {
      cwd: join(work, 'api'),
      // The suite starts about 200 agents, which share a compile cache.
      env: {
        ...process.env,
        PROCONSUL_NODE: process.execPath,
        PROCONSUL_LOCK_HOLDER: join(folder, 'lock-holder.ts'),
        PATH: `${work}:${process.env.PATH}`,
        NODE_COMPILE_CACHE: join(work, 'code'),
      },
      stdio: ['ignore', 'pipe', 'inherit'],
      encoding: 'utf8',
      maxBuffer: 2 ** 30,
    },
  );
  return stdout.split('\n').flatMap((line) => (line.startsWith('{') ? [JSON.parse(line) as TestEvent] : []));
}

/** Prints unexpected results and a summary line. A test that did not finish counts as failed. */
function reportResults(events: readonly TestEvent[]): boolean {
  const excepted: readonly string[] =
    readFileSync(join(folder, 'exceptions.txt'), 'utf8').match(/^Test\S+/gm) ?? [];
  const verdicts = new Map<string, string>();
  for (const { Action, Test } of events) {
    if (Test !== undefined && Action !== 'output') verdicts.set(Test, Action);
  }
  const hasFailed = (name: string) => !['pass', 'skip'].includes(verdicts.get(name) ?? '');
  // A failing subtest also fails or aborts its parent.
  const subtestsOf = (name: string) => [...verdicts.keys()].filter((other) => other.startsWith(`${name}/`));
  const failed = [...verdicts.keys()].filter((name) => hasFailed(name) && !subtestsOf(name).some(hasFailed));
  const unexpected = failed.filter((name) => !excepted.includes(name));
  const obsolete = excepted.filter((name) => verdicts.get(name) === 'pass');
  const print = (line: string) => process.stdout.write(`${line}\n`);
  for (const name of unexpected) {
    const whole = name.split('/', 1)[0] ?? '';
    const own = events.filter(({ Test }) => Test === whole || Test?.startsWith(`${whole}/`));
    print(own.flatMap(({ Output = '' }) => (Output.includes('[DEBUG]') ? [] : [Output])).join(''));
  }
  for (const name of [...unexpected, ...obsolete]) {
    print(obsolete.includes(name) ? `now passes, remove it from exceptions.txt: ${name}` : `failed: ${name}`);
  }
  const tops = [...verdicts.keys()].filter((name) => !name.includes('/'));
  const passed = tops.filter((name) => verdicts.get(name) === 'pass').length;
  const wrong = unexpected.length + obsolete.length;
  print(`${passed} passed, ${wrong} failed, ${tops.length - passed} skipped`);
  return passed > 0 && wrong === 0;
}
