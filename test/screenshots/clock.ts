/** Preloaded into a server to read the wall clock from a file. Timers are unaffected. */

import { readFileSync } from 'node:fs';

const { CLOCK_FILE = '' } = process.env;
Date.now = () => Number(readFileSync(CLOCK_FILE, 'utf8'));
