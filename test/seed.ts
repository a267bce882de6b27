/** The first seed of the randomized searches. The nightly CI run sets a new one. */

const text = process.env.PROCONSUL_SEED || '1';
if (!/^[1-9]\d{0,8}$/.test(text))
  throw new Error(`PROCONSUL_SEED must be from 1 to 999999999, not "${text}"`);

export const SEED = Number(text);
