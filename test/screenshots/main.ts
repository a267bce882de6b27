/**
 * `npm run screenshots`: stages an incident in a cluster and writes screenshots of the web UI to
 * `docs/screenshots`.
 */

import { takeScreenshots } from './capture.ts';
import { startCluster } from './cluster.ts';
import { HOSTS, playScenario, SERVERS, START } from './night.ts';

const cluster = await startCluster(SERVERS, HOSTS, START);
try {
  await playScenario(cluster);
  await takeScreenshots(cluster.url, process.argv.slice(2));
} finally {
  await cluster.stop();
}
