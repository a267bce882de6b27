/** The tier of tests to run. `.ci/run` selects `default`; Vitest alone can run every test. */

export type Tier = 'default' | 'all';

const name = process.env.PROCONSUL_TIER || 'all';
if (name !== 'default' && name !== 'all')
  throw new Error(`PROCONSUL_TIER must be default or all, not "${name}"`);

export const TIER: Tier = name;
