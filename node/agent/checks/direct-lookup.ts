/** Resolves a name from the hosts file and DNS, as hosts(5) and resolv.conf(5) describe, without occupying a thread. */

import type { LookupAddress } from 'node:dns';
import { Resolver } from 'node:dns/promises';
import { readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { hostname } from 'node:os';

const HOSTS_FILE =
  process.platform === 'win32' ? `${process.env.SystemRoot}\\System32\\drivers\\etc\\hosts` : '/etc/hosts';
const MAX_NDOTS = 15;
/** After any other error the name may exist, so the next search domain could yield the wrong host. */
const TRY_NEXT: ReadonlySet<unknown> = new Set(['ENOTFOUND', 'ENODATA', 'ESERVFAIL']);

/** Never rejects. @returns no address if none could be found, which does not mean that none exists */
export async function lookUpDirectly(host: string, signal: AbortSignal): Promise<readonly LookupAddress[]> {
  try {
    const listed = addressesInHosts(await readIfPresent(HOSTS_FILE), host);
    if (listed.length > 0) return listed;
    const names = searchList(host, await readIfPresent('/etc/resolv.conf'), process.env, hostname());
    return await firstAnswer(names, signal);
  } catch {
    // The system's lookup of the same name reports the failure.
    return [];
  }
}

export function addressesInHosts(hosts: string, host: string): LookupAddress[] {
  const wanted = host.toLowerCase();
  return linesOf(hosts)
    .filter(([, ...names]) => names.some((name) => name.toLowerCase() === wanted))
    .map(([address = '']) => ({ address, family: isIP(address) }))
    .filter(({ family }) => family !== 0);
}

/** The names to query, in order. */
export function searchList(
  host: string,
  resolvConf: string,
  { LOCALDOMAIN, RES_OPTIONS = '' }: NodeJS.ProcessEnv,
  ownName: string,
): string[] {
  if (host.endsWith('.')) return [host];
  const lines = linesOf(`${resolvConf}\noptions ${RES_OPTIONS}`);
  if (LOCALDOMAIN !== undefined) lines.push(...linesOf(`search ${LOCALDOMAIN}`));
  const search = lines.findLast(([keyword]) => keyword === 'search' || keyword === 'domain');
  const domains = (search ?? /\.(.+)/.exec(ownName))?.slice(1) ?? [];
  const options = lines.filter(([keyword]) => keyword === 'options').flat();
  const ndots = Number(options.findLast((option) => /^ndots:\d+$/.test(option))?.split(':')[1] ?? 1);
  const qualified = domains.map((domain) => (domain === '.' ? host : `${host}.${domain}`));
  const isAbsoluteFirst = host.split('.').length > Math.min(ndots, MAX_NDOTS);
  return [...new Set(isAbsoluteFirst ? [host, ...qualified] : [...qualified, host])];
}

async function firstAnswer(names: readonly string[], signal: AbortSignal): Promise<LookupAddress[]> {
  // A new resolver reads the name servers again and has no cached answers.
  const resolver = new Resolver({ timeout: 1000, tries: 2 });
  signal.addEventListener('abort', () => resolver.cancel());
  for (const name of names) {
    signal.throwIfAborted();
    const answers = await Promise.allSettled([resolver.resolve4(name), resolver.resolve6(name)]);
    const found = answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []));
    if (found.length > 0) return found.map((address) => ({ address, family: isIP(address) }));
    if (answers.some((answer) => answer.status === 'rejected' && !TRY_NEXT.has(answer.reason.code))) break;
  }
  return [];
}

function readIfPresent(path: string): Promise<string> {
  return readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) =>
    error.code === 'ENOENT' ? '' : Promise.reject(error),
  );
}

/** The words of each line, without comments. */
function linesOf(text: string): string[][] {
  return text.split(/[\r\n]/).map((line) => line.replace(/#.*/, '').trim().split(/\s+/));
}
