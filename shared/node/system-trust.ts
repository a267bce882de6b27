/** Whom TLS connections believe that name no authorities of their own. */

import { getCACertificates, setDefaultCACertificates } from 'node:tls';

let isDone = false;

/**
 * Believes whom this machine believes, too: an organisation's own authority stands there, and Node knows only the public
 * ones. To be called before such a connection; reads hundreds of files, once.
 */
export function trustSystem(): void {
  if (isDone) return;
  isDone = true;
  const all = [...getCACertificates('default'), ...getCACertificates('system')];
  setDefaultCACertificates([...new Set(all)]);
}
