/** Loads web UI files: the built-in bundle, or a custom `ui_dir` that is read on each request. */

import { readFileSync, statSync } from 'node:fs';
import { extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isOutOfDescriptors } from '../../shared/errors.ts';
import { missingUi, type UiFiles } from '../../shared/http/ui-bundle.ts';
import type { Logger } from '../../shared/log.ts';
import { readUiFiles } from '../../shared/node/ui-files.ts';
import type { UiAsset } from '../http/options.ts';

/** Bundle locations for a built program and for a run from source. */
const FOLDERS = ['../ui/', '../../dist/ui/'].map((path) => new URL(path, import.meta.url));

/**
 * Reads the bundle once at startup. Serves a placeholder page if it is incomplete.
 *
 * @param root `ui_content_path`, with leading and trailing slashes
 */
export function loadUiAssets(root: string, log: Logger, folders: readonly URL[] = FOLDERS): UiFiles {
  const files = readUiFiles(folders, root);
  if (files !== undefined) return files;
  log.warn('The web UI is enabled but not built; run `npm run build`', {
    folders: folders.map((folder) => fileURLToPath(folder)).join(','),
  });
  return missingUi();
}

/** Larger files are not web assets, and reading them would block the event loop. */
const MAX_FILE_BYTES = 32 * 1024 * 1024;

const TYPES: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.gif': 'image/gif',
  '.html': 'text/html; charset=utf-8',
  '.ico': 'image/x-icon',
  '.jpg': 'image/jpeg',
  '.js': 'text/javascript; charset=utf-8',
  '.json': 'application/json',
  '.map': 'application/json',
  '.mjs': 'text/javascript; charset=utf-8',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
  '.txt': 'text/plain; charset=utf-8',
  '.wasm': 'application/wasm',
  '.webp': 'image/webp',
  '.woff': 'font/woff',
  '.woff2': 'font/woff2',
};

/** A custom UI gets no Content-Security-Policy; only MIME sniffing is disabled. */
const HEADERS: readonly string[] = ['X-Content-Type-Options', 'nosniff', 'Cache-Control', 'no-cache'];

/**
 * Returns a lookup of the files under `folder`. A directory resolves to its `index.html`.
 *
 * @param folder may be relative to the working directory
 * @returns a function that throws while the process has no free file descriptor
 */
export function uiFolder(folder: string): (path: string) => UiAsset | undefined {
  return (path) => {
    if (path.includes('\0') || path.split('/').includes('..')) return undefined;
    return fileAt(join(folder, path)) ?? fileAt(join(folder, path, 'index.html'));
  };
}

function fileAt(file: string): UiAsset | undefined {
  try {
    const found = statSync(file);
    if (!found.isFile() || found.size > MAX_FILE_BYTES) return undefined;
    const etag = `"${found.size.toString(36)}-${Math.round(found.mtimeMs).toString(36)}"`;
    const contentType = TYPES[extname(file).toLowerCase()] ?? 'application/octet-stream';
    return { body: readFileSync(file), contentType, etag, headers: HEADERS };
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    // Treat an unreadable file as missing.
    return undefined;
  }
}
