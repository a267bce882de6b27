/**
 * `npm run screenshots`: stages an incident in a cluster and writes screenshots of the web UI to
 * `docs/screenshots`.
 */

import { startCluster } from './cluster.ts';
import { HOSTS, liveThrough, SERVERS, START } from './night.ts';
import { takePictures } from './pictures.ts';

const cluster = await startCluster(SERVERS, HOSTS, START);
try {
  await liveThrough(cluster);
  await takePictures(cluster.url, process.argv.slice(2));
} finally {
  await cluster.stop();
}
