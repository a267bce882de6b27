/** Reads a server's own copy of the state. */

import type { LocalCluster } from '../../../launch/local-cluster.ts';
import type { Member } from '../../../launch/member.ts';
import { readArchive } from '../../../node/server/snapshot/archive-reader.ts';

/** @returns the uncompressed content of a stale snapshot */
export async function stateOf(cluster: LocalCluster, server: Member): Promise<Buffer> {
  const chunks: Buffer[] = [];
  const { body } = await cluster.fetch(server, 'snapshot?stale');
  if (body === null) throw new Error(`${server.name} sent no snapshot`);
  await readArchive(body, async (chunk) => void chunks.push(Buffer.from(chunk)));
  return Buffer.concat(chunks);
}
