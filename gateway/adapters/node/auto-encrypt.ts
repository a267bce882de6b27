/**
 * Verifies client agents whose certificates come from `auto_encrypt`. The built-in CA also signs for services and for
 * names that an agent chooses, so its certificates count only for the client agent that their URI names.
 */

import { checkServerIdentity, getCACertificates } from 'node:tls';
import { type Clock, until } from '../../../shared/env.ts';
import { isRecord, jsonOf } from '../../http/message.ts';
import type { Get } from '../../upstream/pool-listing.ts';
import type { PoolView } from '../../upstream/transport.ts';
import type { AgentsTls } from './tls-identity.ts';

/** A new connection reads older roots again. If no server responds, they stay in use. */
const ROOTS_MAX_AGE_MS = 1000;
const ROOTS_WAIT_MS = 500;
const MAX_ASKED_SERVERS = 3;

interface BuiltInCa {
  readonly trustDomain: string;
  readonly roots: readonly string[];
}

/** Never rejects. @returns the options for one connection, or undefined if the configured ones apply */
export type AutoEncryptTrust = (origin: string, configured: AgentsTls) => Promise<AgentsTls | undefined>;

export function createAutoEncryptTrust(pool: PoolView, get: Get, clock: Clock): AutoEncryptTrust {
  let ca: BuiltInCa | undefined;
  let readMs = Number.NEGATIVE_INFINITY;
  let reading: Promise<void> | undefined;
  const refresh = async (): Promise<void> => {
    ca = (await readCa(pool, get, clock)) ?? ca;
    readMs = clock.monotonicMs();
    reading = undefined;
  };
  return async (origin, configured) => {
    const node = pool.nodes().find(({ url }) => url === origin);
    if (node?.role !== 'client' || !origin.startsWith('https:')) return undefined;
    if (clock.monotonicMs() - readMs > ROOTS_MAX_AGE_MS)
      await until(clock, ROOTS_WAIT_MS, (happened) => {
        reading ??= refresh();
        void reading.then(happened);
        return () => undefined;
      });
    return ca && trusting(ca, node.name, configured);
  };
}

/** Asks only servers, because the configured CA alone verifies them. */
async function readCa(pool: PoolView, get: Get, clock: Clock): Promise<BuiltInCa | undefined> {
  const servers = pool
    .usable(clock.monotonicMs())
    .filter(({ name, role, url }) => role === 'server' && name !== '' && url.startsWith('https:'))
    .sort((a, b) => Number(b.isLeader) - Number(a.isLeader));
  for (const { url } of servers.slice(0, MAX_ASKED_SERVERS)) {
    // The pool's polls report a server that fails.
    const body = await get(url, '/v1/connect/ca/roots?stale')
      .then(jsonOf)
      .catch(() => undefined);
    if (!isRecord(body) || !Array.isArray(body.Roots)) continue;
    const roots = body.Roots.filter(isRecord).map(({ RootCert }) => String(RootCert));
    return { trustDomain: String(body.TrustDomain), roots };
  }
  return undefined;
}

function trusting({ roots, trustDomain }: BuiltInCa, node: string, configured: AgentsTls): AgentsTls {
  const prefix = `URI:spiffe://${trustDomain}/`;
  return {
    ...configured,
    ca: [configured.ca ?? getCACertificates(), roots].flat().join('\n'),
    checkServerIdentity: (host, certificate) => {
      const names = certificate.subjectaltname ?? '';
      // Node quotes a URI with unusual characters, so this test must not depend on `prefix`.
      if (!names.includes(`spiffe://${trustDomain}/`))
        return (configured.checkServerIdentity ?? checkServerIdentity)(host, certificate);
      const path = names
        .split(', ')
        .find((name) => name.startsWith(prefix))
        ?.slice(prefix.length);
      return /^agent\/client\/dc\/[^/]+\/id\/(.+)$/.exec(path ?? '')?.[1] === encodeURIComponent(node)
        ? undefined
        : new Error(`the certificate is not that of the agent ${node}: ${names}`);
    },
  };
}
