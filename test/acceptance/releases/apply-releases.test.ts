/** Unchanged `apply` jobs of earlier releases, and their exports, plan no change on the cluster that they filled. */

import { globSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import { freePorts, portFlags } from '../../../launch/programs.ts';
import { runCli } from '../../../node/cli/testing/run-cli.ts';
import { type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { LAST_RELEASES, releaseBuild } from '../../releases.ts';

const FLAGS = [[], ['-service=x', '-other-columns=meta'], ['-service=x', '-other-columns=ignore', '-port=9']];

const TABLES = [
  'Hostname,Private IP,Port\nweb1,10.0.0.1,80\nweb2,10.0.0.2,80',
  'Domain,Hostname,Port\na.example.com,web1,80\nb.example.com,web2,80',
  'ID,Hostname,IP\n1,web1,\n2,web2,',
  'name,address,meta.snmp_community\nswitch,10.0.0.1,example',
  'name,address,tags\ndb,10.0.0.1,"token=example; b"',
  'name,host\nsecret-store,alpha\nweb,beta',
  'Gateway,10.0.0.254\nHostname,Private IP\nweb1,10.0.0.1',
  '10.0.0.1 env=prod\n10.0.0.2 env=test',
  'env=prod,10.0.0.1\nenv=test,10.0.0.2',
  '[Production]\nname,address\nweb,10.0.0.1',
  'env=prod\nname,address\nweb,10.0.0.1',
  '[::1]\n[fd00::2]:80',
];

/** Inventories whose groups a release registered as hosts, with the plan that corrects that. See docs/reference/earlier-releases.md. */
const CORRECTED = {
  '0.5.0': {
    '[web]\nweb1': '0 to add, 1 to change, 1 to remove',
    '[web]\nweb1\n[db]\ndb1': '0 to add, 2 to change, 2 to remove',
  },
};

/** Registered through the API, which accepts more than `apply` does. */
const REGISTRATIONS = [
  { Name: 'app', ID: 'server' },
  { Name: 'Total' },
  { Name: 'token' },
  { Name: 'switch', Address: '10.0.0.1', Meta: { snmp_community: 'example', dsn: 'pg://a:example@db/x' } },
  { Name: 'url', Address: 'https://a.example/up' },
  { Name: 'with-port', Address: 'db:5432', Tags: ['password=example'] },
];

/** A release's workbooks, the examples in its guide, and the strings in its readers' tests that could be files. */
function samplesOf(root: string): (string | Buffer)[] {
  const read = (pattern: string) =>
    globSync(pattern, { cwd: root }).map((path) => readFileSync(join(root, path)));
  const literals = read('{shared/apply,node/cli/commands/apply}/**/*.test.ts')
    .flatMap((source) => String(source).match(/'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"/g) ?? [])
    .filter((literal) => /.\\n.{2}|^.(\[?\{|services?:|keys:)/.test(literal))
    .map((literal) => runInNewContext(literal));
  const examples = String(read('docs/**/apply.md')).match(
    /(?<='EOF'\n).*?(?=EOF)|(?<=```yaml\n).*?(?=```)/gs,
  );
  // Checks must probe nothing but a closed local port.
  const texts = [...literals, ...examples].map((text) =>
    /check/i.test(text) ? text.replace(/\b(db1|10\.0\.0\.\d+):\d+/g, '127.0.0.1:1') : text,
  );
  return [...texts, ...read('shared/apply/testing/workbooks/*.{csv,xlsx}')];
}

describe.each(LAST_RELEASES)('%s', (version) => {
  const folder = temporaryFolder();
  const { root, agent: program } = releaseBuild(version);
  // Its CLI runs in this process, because there are hundreds of commands.
  const released = createRequire(import.meta.url)(join(root, 'node/cli/testing/run-cli.ts'));
  let agent: Pick<TestAgent, 'name' | 'url' | 'process'>;
  const runReleased = (...args: string[]) => released.runCli(args, { address: agent.url });
  const runCurrent = (...args: string[]) => runCli(args, { address: agent.url });

  beforeAll(async () => {
    const ports = (await freePorts(1))(0);
    const args = [program, 'agent', '-dev', '-log-level=warn', ...portFlags(ports)];
    agent = {
      name: version,
      url: `http://127.0.0.1:${ports.http}`,
      process: startProcess({ name: version, args }),
    };
    await waitForLeader(agent);
  });
  afterAll(async () => {
    await agent?.process.stop();
    folder.remove();
  });

  function file(name: string, content: string | Buffer): string {
    writeFileSync(join(folder.path, name), content);
    return `-f=${join(folder.path, name)}`;
  }

  async function expectExportsUnchanged(label: string): Promise<void> {
    for (const format of ['csv', 'yaml', 'json']) {
      const exported = await runReleased('export', `-format=${format}`);
      expect(exported.code).toBe(0);
      const { code, out, err } = await runCurrent(
        'apply',
        file(`export.${format}`, exported.out),
        '-owner=other',
        '-check',
      );
      expect.soft(code, `${format} export of ${label}\n${out}${err}`).toBe(0);
      expect.soft(out.match(/^Skipped .*, rows? (?!1:).*/m), label).toBeNull();
    }
  }

  test('every sample that it applies, and its export, plans no change', async () => {
    const samples = new Set([
      ...TABLES,
      ...LAST_RELEASES.flatMap((each) => samplesOf(releaseBuild(each).root)),
    ]);
    const changed = new Set();
    const plans = new Set();
    let applied = 0;
    for (const sample of samples)
      for (const flags of FLAGS) {
        const job = ['apply', file('sample', sample), '-owner=job', '-prune', ...flags];
        const first = await runReleased(...job, '-yes');
        if (first.code !== 0) continue;
        applied++;
        const label = typeof sample === 'string' ? sample : `a file of ${sample.length} bytes`;
        const [old, current] = [await runReleased(...job, '-check'), await runCurrent(...job, '-check')];
        if (current.code !== 0 || current.out !== old.out) changed.add(label);
        if (current.code !== 0)
          expect
            .soft(current.out, label)
            .toContain(CORRECTED[version]?.[label] ?? '0 to change, 0 to remove');
        if (!plans.has(first.out)) await expectExportsUnchanged(label);
        plans.add(first.out);
      }
    expect([...changed].sort()).toEqual(Object.keys(CORRECTED[version] ?? {}).sort());
    expect(applied).toBeGreaterThan(150);
  });

  test('doctor does not report its lack of a newer endpoint as a failed request', async () => {
    const { Unseen } = JSON.parse((await runCurrent('doctor', '-format=json')).out);
    expect(Unseen.join()).not.toContain('response code');
  });

  test('its export of API registrations plans no change', async () => {
    await runReleased('apply', file('empty.yaml', ''), '-owner=job', '-prune', '-allow-empty', '-yes');
    for (const service of REGISTRATIONS) {
      const request = { method: 'PUT', body: JSON.stringify(service) };
      expect((await fetch(`${agent.url}/v1/agent/service/register`, request)).status).toBe(200);
    }
    await expectExportsUnchanged('API registrations');
  });
});
