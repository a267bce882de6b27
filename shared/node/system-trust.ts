/** The default trust store for TLS connections that configure no CA. */

import { getCACertificates, setDefaultCACertificates } from 'node:tls';

let isDone = false;

/**
 * Adds the operating system's CAs, which include private ones, to Node's bundled public CAs. Call it before
 * connecting. The first call reads hundreds of files.
 */
export function trustSystem(): void {
  if (isDone) return;
  isDone = true;
  const all = [...getCACertificates('default'), ...getCACertificates('system')];
  setDefaultCACertificates([...new Set(all)]);
}
