/** Runs before each acceptance file, and ends the clusters that the file leaves running. */

import { afterAll } from 'vitest';
import { disposeOpenClusters } from './release-cluster.ts';

afterAll(disposeOpenClusters);
