/** Scheduled snapshots continue after a leader change and can be restored. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { type ObjectStore, startObjectStore } from '../../../node/agent/testing/object-store.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli } from '../agent-process.ts';
import { Ledger, startThree } from '../server-group.ts';

const cluster = new LocalCluster();
let bucket: ObjectStore;
beforeAll(async () => {
  bucket = await startObjectStore('S');
});
afterAll(async () => {
  await cluster.stop();
  bucket.close();
});

test('the leader and its successor save snapshots to a bucket', async () => {
  const storage = `s3_bucket = "b", s3_endpoint = "${bucket.url}", access_key_id = "K", secret_access_key = "S"`;
  const servers = await startThree(cluster, [
    `-hcl=snapshot_agent { snapshot { interval = "1s", retain = 3 }, aws_storage { ${storage} } }`,
  ]);
  const ledger = new Ledger();
  const leader = await cluster.leader();
  await ledger.write(leader, 10);
  const newest = () => [...bucket.objects.keys()].sort().at(-1) ?? '';
  const untilNewer = async (than: string) => eventually(() => newest() > than, 'another snapshot');
  await untilNewer(newest());
  await leader.crash();
  const others = servers.filter((server) => server !== leader);
  await ledger.write(await cluster.leader(), 5);
  await untilNewer(newest());
  await untilNewer(newest());
  expect(bucket.objects.size).toBeLessThanOrEqual(4);

  const file = join(cluster.folder, 'newest.snap');
  writeFileSync(file, bucket.objects.get(newest()) ?? '');
  const { code, stdout } = await cli(others[0] ?? leader, 'snapshot', 'verify', file);
  const keys = Number(/^Keys +(\d+)$/m.exec(stdout)?.[1]);
  // A write in flight at the crash may have been committed without being acknowledged.
  expect([code, keys >= ledger.size, keys <= ledger.size + ledger.refused]).toEqual([0, true, true]);
});
