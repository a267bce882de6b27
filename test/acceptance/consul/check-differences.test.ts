/**
 * Runs the same health checks in Consul and Proconsul, and compares their results and the requests that the targets
 * received. PROCONSUL_SEED selects other scenarios.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { findConsul } from '../../e2e/tools.ts';
import { Dice } from '../../fuzz/dice.ts';
import { SEED } from '../../seed.ts';
import { http2, redirect, request, response, type Scenario, tlsHost } from './check-differences/generated.ts';
import { differences, sinceConsul116 } from './check-differences/listed.ts';
import { startTargets, type Targets } from './check-differences/targets.ts';

const consul = findConsul();

interface Result {
  readonly Status: string;
  readonly Output: string;
}

describe.runIf(consul !== undefined)('health checks', () => {
  const folder = temporaryFolder();
  const processes: LocalProcess[] = [];
  let targets: Targets;
  let ours: string;
  let theirs: string;
  let isConsul116: boolean;

  async function start(name: string, program: string, ...before: string[]): Promise<string> {
    const ports = (await freePorts(1))(0);
    const flags = [
      '-dev',
      '-log-level=error',
      '-grpc-port=-1',
      ...(program === consul ? consulFlags(program) : []),
    ];
    const args = [...before, 'agent', ...flags, ...portFlags(ports)];
    processes.push(startProcess({ name, program, args, env: { SSL_CERT_FILE: targets.caFile } }));
    const url = `http://127.0.0.1:${ports.http}`;
    await eventually(() => fetchJson(`${url}/v1/catalog/nodes`), `a leader in ${name}`);
    return url;
  }

  beforeAll(async () => {
    targets = await startTargets(folder.path);
    ours = await start('Proconsul', process.execPath, AGENT_PROGRAM);
    theirs = await start('Consul', consul ?? '');
    const self = await fetchJson<{ Config: { Version: string } }>(`${theirs}/v1/agent/self`);
    isConsul116 = Number(self?.Config.Version.split('.')[1]) >= 16;
  });
  afterAll(async () => {
    await Promise.all(processes.map((each) => each.stop('SIGKILL')));
    targets?.stop();
    folder.remove();
  });

  /** Registers the checks, waits for the first result of each, and removes them. */
  async function run(agent: string, scenarios: readonly Scenario[]): Promise<Result[]> {
    const put = async (path: string, body?: object) =>
      expect(await requestText(`${agent}/v1/agent/service/${path}`, { method: 'PUT', body })).toBe('');
    for (const { script = {} } of scenarios)
      for (const [target, scripted] of Object.entries(script)) targets.script.set(target, scripted);
    const results: Result[] = [];
    for (let from = 0; from < scenarios.length; from += 100) {
      const Checks = scenarios
        .slice(from, from + 100)
        .map(({ check }, at) => ({ CheckID: `c${at}`, Interval: '2s', Timeout: '100s', ...check }));
      await put('register', { Name: 'target', Checks });
      const batch = await eventually(async () => {
        const byId = await fetchJson<Record<string, Result>>(`${agent}/v1/agent/checks`);
        const found = Checks.flatMap(({ CheckID }) => (byId?.[CheckID]?.Output ? [byId[CheckID]] : []));
        return found.length === Checks.length && found;
      }, `a result of every check at ${agent}`);
      results.push(...batch);
      await put('deregister/target');
    }
    return results;
  }

  /** Leaves out the shown URL, which hides credentials here, and the wording of errors, which Go releases change. */
  function comparable({ Status, Output }: Result): string {
    const received =
      /^HTTP \S+ .*?: (\d{3}(?: .*?)? Output: .*)|^(gRPC .*|rpc error: code = NotFound.*)/s.exec(Output);
    return `${Status}: ${received?.[1] ?? received?.[2] ?? 'no response'}`;
  }

  test.each([
    ['loosely formed responses', response, 400],
    ['URLs, methods and headers', request, 200],
    ['redirects', redirect, 200],
    ['TLS hosts', tlsHost, 40],
    ['HTTP/2-only servers', http2, 60],
  ])('%s give the same results as in Consul', async (_, generate, count) => {
    const dice = new Dice(SEED);
    const scenarios = Array.from({ length: count }, (_, at) =>
      generate(dice, targets.ports, `/${generate.name}/${at}`),
    );
    const [actual, expected] = await Promise.all([run(ours, scenarios), run(theirs, scenarios)]);
    const different = scenarios.flatMap((scenario, at) => {
      const [proconsul, consul] = [actual[at], expected[at]] as [Result, Result];
      if (comparable(proconsul) === comparable(consul)) return [];
      const shown = [scenario, proconsul.Output, consul.Output].map((each) =>
        JSON.stringify(each).replace(/^(.{300}).+(.{200})$/, '$1…$2'),
      );
      return [shown.join('\n')];
    });
    expect(different.slice(0, 5), `${different.length} differences with seed ${SEED}`).toEqual([]);
    const passing = expected.filter(({ Status }) => Status === 'passing').length;
    expect(passing).toBeGreaterThan(count / 4);
    expect(passing).toBeLessThan(count);
  });

  test('where Consul releases differ, the results are those of 1.16.4', async () => {
    const cases = sinceConsul116(targets.ports);
    const actual = await run(ours, cases);
    for (const [at, { check, result }] of cases.entries())
      expect.soft(comparable(actual[at] as Result), JSON.stringify(check)).toMatch(result);
    if (isConsul116) expect(actual.map(comparable)).toEqual((await run(theirs, cases)).map(comparable));
  });

  test('the documented differences exist', async () => {
    const cases = differences(targets.ports);
    const [actual, other] = await Promise.all([run(ours, cases), run(theirs, cases)]);
    for (const [at, { check, result, consulResult }] of cases.entries()) {
      expect.soft(comparable(actual[at] as Result), JSON.stringify(check)).toMatch(result);
      if (consulResult)
        expect.soft(comparable(other[at] as Result), JSON.stringify(check)).toMatch(consulResult);
    }
  });
});
