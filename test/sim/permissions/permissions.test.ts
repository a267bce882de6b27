import { expect, test } from 'vitest';
import { SEED } from '../../seed.ts';
import { ORDINARY } from './requests.ts';
import { judge } from './run.ts';
import { ACTORS } from './teams.ts';

const STEPS = Number(process.env.PROCONSUL_STEPS ?? 1000);

for (const [i, [scope, actor]] of Object.entries(ACTORS).entries())
  test(`a caller who may write ${scope} changes nothing else`, { tags: ['long'] }, async () => {
    const { accepted, violations } = await judge(actor, SEED + i, STEPS);
    expect(violations).toEqual([]);
    // Most updates name an ID that the token may not write, so they may all fail.
    const usable = Object.keys(ORDINARY).filter(
      (name) => !name.endsWith('Update') && !name.startsWith('mesh'),
    );
    if (actor.mayWrite('node', 'web-node')) expect([...accepted]).toEqual(expect.arrayContaining(usable));
  });
