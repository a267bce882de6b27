/** Loads the web UI bundle from disk or from the single executable. */

import { fileURLToPath } from 'node:url';
import { missingUi, type UiFiles } from '../../../shared/http/ui-bundle.ts';
import type { Logger } from '../../../shared/log.ts';
import { readUiFiles } from '../../../shared/node/ui-files.ts';

/** Bundle locations when running from a build and from source. */
const FOLDERS = ['../ui/', '../../../dist/ui/'].map((path) => new URL(path, import.meta.url));

/** Reads all files once at startup. An incomplete bundle is replaced by an error page. */
export function loadUiFiles(logger: Logger, folders: readonly URL[] = FOLDERS): UiFiles {
  const files = readUiFiles(folders, '/ui/');
  if (files !== undefined) return files;
  logger.warn('the web UI is not built; run `npm run build`', {
    folders: folders.map((folder) => fileURLToPath(folder)).join(','),
  });
  return missingUi();
}
