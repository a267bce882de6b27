/** The file that holds the last copy of a lost cluster's floating services. */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../../../shared/errors.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { AUTO_INT64, createPackr } from '../../lib/packr.ts';
import { DefinitionFiles } from '../local/definition-files.ts';
import type { Manifest } from '../manifest/manifest.ts';

/** Each item is a service with its sidecar. */
export interface OrphanStore {
  /** @throws Error with the path and a remedy if the file is damaged */
  load(): Promise<readonly FloatingPart[][]>;
  save(orphans: readonly FloatingPart[][]): Promise<void>;
}

const packr = createPackr(AUTO_INT64);

export function orphanFile(dataDir: string | undefined, manifest?: Manifest): OrphanStore {
  if (dataDir === undefined) return { load: async () => [], save: async () => {} };
  const path = join(dataDir, 'orphaned-services');
  const files = new DefinitionFiles(manifest);
  return {
    async load() {
      if (!existsSync(path)) return [];
      const text = readTextFile(path);
      try {
        return decodeOrphans(text);
      } catch (error) {
        throw new Error(
          `${path} is damaged (${messageOf(error)}). Move it away, and register its services again.`,
        );
      }
    },
    save(orphans) {
      if (orphans.length === 0) return files.remove(path);
      const body = Buffer.from(packr.pack(orphans)).toString('base64');
      return files.writeListed(path, `${digestOf(body)}\n${body}\n`, []);
    },
  };
}

/** Reads a SHA-256 digest, then the services in base64, encoded as in an RPC. @throws Error */
export function decodeOrphans(text: string): readonly FloatingPart[][] {
  const [digest, body = ''] = text.trim().split(/\s+/);
  if (digest !== digestOf(body)) throw new Error('its checksum does not match');
  // The checksum shows that an agent wrote it.
  return packr.unpack(Buffer.from(body, 'base64')) as FloatingPart[][];
}

function digestOf(body: string): string {
  return createHash('sha256').update(body).digest('hex');
}
