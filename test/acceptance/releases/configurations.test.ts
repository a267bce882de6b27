/**
 * Whatever command line the last release accepts gives the same settings today, unless Consul refuses it.
 *
 * @module-tag default-tier
 */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';
import { SEED } from '../../seed.ts';
import { combinedLines, systematicLines } from '../../start-verdicts/command-lines.ts';
import { recordedVerdicts } from '../../start-verdicts/table.ts';
import { configOf, STARTS } from '../../start-verdicts/verdicts.ts';

/** The warnings, and the ignored settings that are gone. */
const UNCOMPARED = new Set(['warnings', 'blockCrossOrigin', 'shareCapacity']);

test('command lines and files keep their meaning', async () => {
  const { root } = releaseBuild(LAST_RELEASE);
  const modules = ['config', 'flags', 'load'].map((name) => import(join(root, `node/config/${name}.ts`)));
  const released = Object.assign({}, ...(await Promise.all(modules)));
  const mistakes = new Set(
    recordedVerdicts().flatMap(({ line, consul }) => (consul === STARTS ? [] : line.join(' '))),
  );
  const lines = [...systematicLines(), ...combinedLines(SEED, 300)].filter(
    (line) => !mistakes.has(line.join(' ')),
  );
  const accepted = lines.flatMap((line) => {
    try {
      return { line, before: configOf(line, released) };
    } catch {
      // A refused command line has no meaning to keep.
      return [];
    }
  });
  expect(accepted.length).toBeGreaterThan(lines.length / 2);
  for (const { line, before } of accepted) {
    const settings = Object.fromEntries(Object.entries(before).filter(([name]) => !UNCOMPARED.has(name)));
    expect.soft(configOf(line), line.join(' ')).toMatchObject(settings);
  }
});
