/** Stores the cluster identity beside the data that it describes, so that removing that data also frees the agent. */

import { existsSync } from 'node:fs';
import { rename } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import type { Config } from '../../config/config.ts';
import { syncDirectory } from '../../raft/wal/node-disk.ts';
import { decodeRecord, encodeRecord, type IdentityStore } from '../../rpc/identity/identity-store.ts';
import { makeFolder } from '../data-dir.ts';
import { DefinitionFiles } from '../local/definition-files.ts';

const VOLATILE: IdentityStore = {
  load: async () => undefined,
  save: async () => {},
  setAside: async () => 'none',
};

export function identityFile(
  { dataDir, isServer }: Pick<Config, 'dataDir' | 'isServer'>,
  clock: Clock,
): IdentityStore {
  if (dataDir === undefined) return VOLATILE;
  const folder = join(dataDir, isServer ? 'raft' : 'serf');
  const path = join(folder, 'cluster.json');
  const files = new DefinitionFiles();
  return {
    async load() {
      if (!existsSync(path)) return undefined;
      const text = readTextFile(path);
      try {
        return decodeRecord(text);
      } catch (error) {
        throw new Error(
          `${path} is damaged (${messageOf(error)}). Delete it, and the agent learns its cluster again.`,
        );
      }
    },
    save: (record) => (record === undefined ? files.remove(path) : files.write(path, encodeRecord(record))),
    async setAside() {
      const aside = asidePath(folder, clock);
      await rename(folder, aside);
      makeFolder(folder, 0o700);
      await syncDirectory(dataDir);
      return aside;
    },
  };
}

/** The path at which a recovery keeps the original Raft directory. */
export function asidePath(folder: string, clock: Clock): string {
  return `${folder}.dropped-${new Date(clock.nowMs()).toISOString().replace(/[-:.]/g, '')}`;
}
