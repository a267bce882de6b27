/** Patches the source of an agent or gateway, through `--import`. */

import { flushCompileCache } from 'node:module';
import { plant } from '../../test/sim/bugs.ts';

plant(JSON.parse(process.env.PROCONSUL_PATCH ?? ''));

// Stripping types dominates the start, and a killed process would not save the result for the next one.
for (const delayMs of [2000, 8000]) setTimeout(flushCompileCache, delayMs).unref();
