/** Instruments an agent or gateway process, through `--import`. */

import { instrument } from './instruments.ts';

instrument(JSON.parse(process.env.PROCONSUL_INSTRUMENTATION ?? ''));
