/** The file that holds the last copy of a lost cluster's floating services. */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { type ClusterIdentity, formatIdentity, parseIdentity } from '../../../shared/cluster-identity.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { AUTO_INT64, createPackr } from '../../lib/packr.ts';
import { DefinitionFiles } from '../local/definition-files.ts';
import type { Sharing } from '../local/local-state.ts';
import type { Manifest } from '../manifest/manifest.ts';

export type SavedPart = FloatingPart & { readonly sharing?: Sharing };

interface SavedOrphans {
  /** Each item is a service with its sidecar. */
  readonly orphans: readonly SavedPart[][];
  /** The cluster to which they were on offer. */
  readonly successor?: ClusterIdentity | undefined;
}

export interface OrphanStore {
  /** @throws Error with the path and a remedy if the file is damaged */
  load(): Promise<SavedOrphans>;
  save(saved: SavedOrphans): Promise<void>;
  /** Writes a file that is never loaded. It names no successor, so any cluster gets it once it is renamed. */
  setAside(orphans: readonly SavedPart[][], suffix: string): Promise<void>;
}

const packr = createPackr(AUTO_INT64);

export function orphanFile(dataDir: string | undefined, manifest?: Manifest): OrphanStore {
  if (dataDir === undefined)
    return { load: async () => ({ orphans: [] }), save: async () => {}, setAside: async () => {} };
  const path = join(dataDir, 'orphaned-services');
  const files = new DefinitionFiles(manifest);
  return {
    async load() {
      if (!existsSync(path)) return { orphans: [] };
      const text = readTextFile(path);
      try {
        return decodeOrphans(text);
      } catch (error) {
        throw new Error(
          `${path} is damaged (${messageOf(error)}). Move it away, and register its services again.`,
        );
      }
    },
    save: (saved) =>
      saved.orphans.length === 0 ? files.remove(path) : files.writeListed(path, encodeOrphans(saved), []),
    setAside: (orphans, suffix) => files.write(`${path}.${suffix}`, encodeOrphans({ orphans })),
  };
}

/** Reads a SHA-256 digest, the services in base64, encoded as in an RPC, and any successor. @throws Error */
export function decodeOrphans(text: string): SavedOrphans {
  const [digest, body = '', identity] = text.trim().split(/\s+/);
  if (digest !== digestOf(body)) throw new Error('its checksum does not match');
  const successor = parseIdentity(identity);
  if (identity !== undefined && successor === undefined) throw new Error('its third line names no cluster');
  // The checksum shows that an agent wrote it.
  return { orphans: packr.unpack(Buffer.from(body, 'base64')) as SavedPart[][], successor };
}

function encodeOrphans({ orphans, successor }: SavedOrphans): string {
  const body = Buffer.from(packr.pack(orphans)).toString('base64');
  return `${digestOf(body)}\n${body}\n${successor ? `${formatIdentity(successor)}\n` : ''}`;
}

function digestOf(body: string): string {
  return createHash('sha256').update(body).digest('hex');
}
