/** The agent's persistent node ID: configured, read from `node-id` in the data directory, or generated. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Random, randomUuid } from '../../shared/env.ts';
import { makeFolder, writeFileAtomic } from './data-dir.ts';

const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

/** Whether the content is a UUID, ignoring surrounding whitespace. */
export function isNodeId(content: string): boolean {
  return UUID.test(content.trim().toLowerCase());
}

/**
 * @param dataDir created if missing; undefined disables persistence
 * @param configured a lower-case UUID, or '' to use the existing file
 * @throws Error with the path and a remedy if the file does not contain a UUID
 */
export function resolveNodeId(dataDir: string | undefined, configured: string, random: Random): string {
  if (dataDir === undefined) return configured || randomUuid(random);
  const path = join(dataDir, 'node-id');
  makeFolder(dataDir);
  if (configured === '' && existsSync(path)) {
    const stored = readFileSync(path, 'utf8');
    if (isNodeId(stored)) return stored.trim().toLowerCase();
    throw new Error(
      `${path} does not hold a node ID. Restore it from a backup, or delete it to let the agent take a new identity ` +
        '(a server must then join as a new peer, which needs a quorum of the others).',
    );
  }
  const id = configured || randomUuid(random);
  writeFileAtomic(path, id);
  return id;
}

/** Rejects with the remedy if a new ID would leave the server outside its own cluster. */
export async function requireServerId(dataDir: string): Promise<void> {
  const path = join(dataDir, 'node-id');
  const isMissing = !existsSync(path);
  if (!existsSync(join(dataDir, 'raft')) || (!isMissing && isNodeId(readFileSync(path, 'utf8')))) return;
  const { lostNodeIdRemedy, storedPeers } = await import('./offline/lost-node-id.ts');
  const remedy = lostNodeIdRemedy(dataDir, await storedPeers(dataDir));
  if (remedy !== undefined)
    throw new Error(`${path} ${isMissing ? 'is missing' : 'does not hold a node ID'}. ${remedy}`);
}
