/** Loads the web UI bundle from disk or from the single executable. */

import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { getAsset, isSea } from 'node:sea';
import { fileURLToPath } from 'node:url';
import type { Logger } from '../../../shared/log.ts';
import { assembleUi, missingUi, type UiFiles } from '../../../shared/ui-bundle.ts';

/** Bundle locations when running from a build and from source. */
const FOLDERS = ['../ui/', '../../../dist/ui/'].map((path) => new URL(path, import.meta.url));

/** Reads all files once at startup. An incomplete bundle is replaced by an error page. */
export function loadUiFiles(logger: Logger, folders: readonly URL[] = FOLDERS): UiFiles {
  for (const folder of folders) {
    const files = assembleUi((name) => readIfExists(new URL(name, folder)), '/ui/');
    if (files !== undefined) return files;
  }
  logger.warn('the web UI is not built; run `npm run build`', {
    folders: folders.map((folder) => fileURLToPath(folder)).join(','),
  });
  return missingUi();
}

function readIfExists(file: URL): Uint8Array | undefined {
  try {
    return isSea() ? new Uint8Array(getAsset(basename(file.pathname))) : readFileSync(file);
  } catch {
    // The caller logs the directories that were tried.
    return undefined;
  }
}
