/** Recognises agents of 0.1.0, whose wire protocol later releases do not speak. */

/** An entry of `/v1/internal/proconsul/pool`. Only 0.1.0 reports no version. */
export interface PoolVersion {
  readonly id: string;
  readonly node: string;
  readonly status: string;
  readonly version?: string;
}

export const FIRST_RELEASE_REMEDY =
  'A rolling upgrade is not possible: install the new release everywhere and restart all agents together (docs/reference/earlier-releases.md#upgrading-from-010).';

/** @returns a sentence that names the live 0.1.0 agents; undefined when there are none */
export function describeFirstRelease(pool: readonly PoolVersion[]): string | undefined {
  const names = pool.flatMap(({ node, status, version }) => (status === 'alive' && !version ? [node] : []));
  if (names.length === 0) return undefined;
  return `${names.sort().join(', ')} ${names.length === 1 ? 'runs' : 'run'} 0.1.0, which cannot communicate with later releases`;
}
