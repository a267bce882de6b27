/** @module-tag long */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, expect, test } from 'vitest';
import { startFakeAgent } from '../../testing/fake-agent.ts';
import { runCli } from '../../testing/run-cli.ts';

const folder = mkdtempSync(join(tmpdir(), 'proconsul-flags-'));
const agent = await startFakeAgent({
  'GET /v1/internal/proconsul/definitions': { body: [] },
  'GET /v1/agent/definitions': { body: {} },
});
afterAll(async () => {
  rmSync(folder, { recursive: true });
  await agent.close();
});

const HOSTS = [
  'nas',
  'router',
  'Printer',
  'web01',
  'db-2',
  'a.example.com',
  '10.0.0.5',
  '10.0.0.6',
  'fd00::1',
];
const TITLES = {
  address: ['IP', 'Host', 'Private IP', 'Machine', 'Runs on'],
  name: ['Service', 'Dienst'],
  port: ['Port', 'Exporter Port', '端口'],
  team: ['Team', "Owner's team"],
  password: ['Password'],
};
const CELLS = { name: 'shop', port: '9100', team: 'ops', password: 'example-pw7!' };

const list = fc.record({
  name: fc.constantFrom('hosts.csv', 'my hosts.txt', '.hosts'),
  // Without any address, nothing tells hosts from other words.
  hosts: fc
    .shuffledSubarray(HOSTS, { minLength: 1, maxLength: 5 })
    .filter((hosts) => /[.:]/.test(hosts.join())),
  fields: fc
    .subarray(Object.keys(CELLS))
    .chain((rest) => fc.shuffledSubarray([...rest, 'address'], { minLength: rest.length + 1 })),
  spelling: fc.option(fc.nat(29), { freq: 2 }),
  separator: fc.constantFrom(',', ';', '\t'),
  hasTotal: fc.boolean(),
  flags: fc.subarray([`-service=${CELLS.name}`, '-other-columns=meta']),
});

const shellWords = (text: string): string[] =>
  text.match(/(?:'[^']*'|\\.|\S)+/g).map((word) => word.replace(/'([^']*)'|\\(.)/g, '$1$2'));

test('following the suggested flags succeeds, drops no host and prints no password', async () => {
  let followed = 0;
  const property = fc.asyncProperty(
    list,
    async ({ name, hosts, fields, spelling, separator, hasTotal, flags }) => {
      const rows = hosts.map((host) => fields.map((field) => CELLS[field] ?? host));
      if (spelling !== null)
        rows.unshift(fields.map((field) => TITLES[field][spelling % TITLES[field].length]));
      if (hasTotal) rows.push([`Total: ${hosts.length}`]);
      const text = rows.map((cells) => cells.join(separator)).join('\n');
      writeFileSync(join(folder, name), text);
      const follow = async (given: string[], mustSucceed: boolean): Promise<void> => {
        const { code, out, err } = await runCli(
          ['apply', '-f', join(folder, name), '-owner=a', '-check', ...given],
          agent,
        );
        const transcript = `${text}\n${given.join(' ')}\n${out}${err}`;
        expect(out + err, transcript).not.toContain('example-pw');
        // Advice that starts with "if" is followed where its condition holds.
        const condition = spelling === null ? 'if it is an instance' : 'if it is the header';
        const advice = [...err.matchAll(new RegExp(`(\\bto [^;,\\n]*|${condition}), add:? (-.*)`, 'g'))];
        if (spelling !== null && /row 1, column address.*add -skip-row NUMBER/s.test(err))
          advice.push(['', 'to leave the title out', '-skip-row 1']);
        if (code === 1) expect(!mustSucceed && advice.length > 0, transcript).toBe(true);
        else for (const host of hosts) expect(out, transcript).toContain(` at ${host}`);
        for (const [, purpose, suggested] of mustSucceed ? [] : advice) {
          followed++;
          const words = shellWords(suggested);
          expect(given.join(' '), transcript).not.toContain(words.join(' '));
          // The flag for one of several problems leaves the others, each with its own advice.
          await follow([...given, ...words], code !== 1 || /^(if|to read this file)/.test(purpose));
        }
      };
      await follow(flags, false);
    },
  );
  const reported = {
    name: 'hosts',
    hosts: ['nas', 'router', '10.0.0.5'],
    fields: ['address'],
    spelling: null,
    flags: [],
  };
  await fc.assert(property, { seed: 1, numRuns: 200, examples: [[reported]] });
  expect(followed).toBeGreaterThan(200);
});
