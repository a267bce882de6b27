/** The default trust store for TLS connections that configure no CA. */

import { loadTls } from './builtin-tls.ts';

let isDone = false;

/**
 * Adds the operating system's CAs, which include private ones, to Node's bundled public CAs. Call it before
 * connecting. The first call reads hundreds of files.
 */
export function trustSystem(): void {
  if (isDone) return;
  isDone = true;
  const { getCACertificates, setDefaultCACertificates } = loadTls();
  const all = [...getCACertificates('default'), ...getCACertificates('system')];
  setDefaultCACertificates([...new Set(all)]);
}
