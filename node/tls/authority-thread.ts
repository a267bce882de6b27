/** Worker thread that generates one CA and exits. */

import { parentPort, workerData } from 'node:worker_threads';
import type { CaSpec } from '../../shared/model/connect.ts';
import { newBuiltInCa } from './authority.ts';

parentPort?.postMessage(newBuiltInCa(workerData as CaSpec));
