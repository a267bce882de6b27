/** Worker thread that generates one CA and exits. */

import { parentPort, workerData } from 'node:worker_threads';
import type { CaSpec } from '../../shared/model/connect.ts';
import { newAuthority } from './authority.ts';

parentPort?.postMessage(newAuthority(workerData as CaSpec));
