/** Generates the manual's table of recommended settings, and compares the table with its other users. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { WARNINGS } from '../../node/cli/commands/doctor/findings.ts';
import {
  advice,
  RECOMMENDED,
  recommendedConfig,
  recommendedFor,
  TYPICAL,
} from '../../shared/recommended-settings.ts';

const ROOT = join(import.meta.dirname, '../..');
const ROWS = Object.entries(RECOMMENDED);

test('the manual lists every recommended setting', async () => {
  const page = join(ROOT, 'docs/reference/deployment.md');
  const rows = ROWS.map(
    ([name, { on, effect, warning }]) =>
      `| ${advice(name)} | ${on} | ${effect} | ${warning ? `\`${warning}\`` : 'None'} |\n`,
  );
  const text = readFileSync(page, 'utf8');
  const table = /(?<=\| Setting \| On every .*\n.*\n)(\|.*\n)*/;
  expect(text).toMatch(table);
  await expect(text.replace(table, rows.join(''))).toMatchFileSnapshot(page);
});

test.each(ROWS.filter(([, { warning }]) => warning))('doctor recommends %s', (name, { warning }) => {
  const { remedy } = WARNINGS.find((each) => each.name === warning);
  expect(remedy.replaceAll('-', '_')).toContain(name.split('.').at(-1));
});

test("a server's configuration has all of its settings", () => {
  for (const { name, value } of recommendedFor('server', TYPICAL))
    expect(recommendedConfig(TYPICAL)).toHaveProperty(name, value);
});

test('Compose overrides only the state directory', () => {
  const { environment } = parse(readFileSync(join(ROOT, 'docker-compose.yml'), 'utf8')).services.gateway;
  const overridden = recommendedFor('gateway', TYPICAL).filter(
    ({ name, value }) => ![undefined, value, `\${${name}:-${value}}`].includes(environment[name]),
  );
  expect(overridden.map(({ name }) => name)).toEqual(['GATEWAY_STATE_DIR']);
});
