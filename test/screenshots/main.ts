/**
 * `npm run screenshots`: stages an incident in a cluster and writes screenshots of the web UI to
 * `docs/screenshots`.
 */

import { takeScreenshots } from './capture.ts';
import { startCluster } from './cluster.ts';
import { playNight, START } from './night.ts';
import { createTargets, SERVICES } from './shop.ts';

const cluster = await startCluster(START);
const targets = createTargets(
  '10.20.1',
  SERVICES.map(({ name }, i) => (name === 'node-exporter' ? 9100 : 8080 + i)),
);
try {
  await playNight(cluster, targets);
  await takeScreenshots(cluster.url, process.argv.slice(2));
} finally {
  await cluster.stop();
  for (const target of targets) target.stop();
}
