/** Reads the web UI bundle from disk, or from the single executable that embeds it. */

import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { getAsset, isSea } from 'node:sea';
import { assembleUi, type UiFiles } from '../http/ui-bundle.ts';

/**
 * @param root the UI's URL path, with leading and trailing slashes
 * @returns the first complete bundle, if any folder has one
 */
export function readUiFiles(folders: readonly URL[], root: string): UiFiles | undefined {
  for (const folder of folders) {
    const files = assembleUi((name) => readIfExists(new URL(name, folder)), root);
    if (files !== undefined) return files;
  }
  return undefined;
}

function readIfExists(file: URL): Uint8Array | undefined {
  try {
    return isSea() ? new Uint8Array(getAsset(basename(file.pathname))) : readFileSync(file);
  } catch {
    // The caller logs the directories that were tried.
    return undefined;
  }
}
