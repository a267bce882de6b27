/** The default trust store for TLS connections that configure no CA. */

import { closeSync, openSync } from 'node:fs';
import { isOutOfDescriptors } from '../errors.ts';
import { loadTls } from './builtin-tls.ts';

let isDone = false;

/**
 * Adds the operating system's CAs, which include private ones, to Node's bundled public CAs. Call it before
 * connecting. The first call reads hundreds of files.
 *
 * @throws Error while the process has no free file descriptor
 */
export function trustSystem(): void {
  if (isDone) return;
  requireDescriptor();
  isDone = true;
  const { getCACertificates, setDefaultCACertificates } = loadTls();
  const all = [...getCACertificates('default'), ...getCACertificates('system')];
  setDefaultCACertificates([...new Set(all)]);
}

/** Node reads the store once per process, and takes an unreadable one for empty. */
function requireDescriptor(): void {
  try {
    closeSync(openSync(process.execPath, 'r'));
  } catch (error) {
    // Other errors concern only this file.
    if (isOutOfDescriptors(error)) throw error;
  }
}
