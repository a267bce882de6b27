/** Parses Linux's `/proc/meminfo`, `/proc/cpuinfo` and `/etc/os-release`. */

/**
 * The keys of `/v1/agent/host` in order, with their `/proc/meminfo` labels; '' if Linux has no equivalent.
 */
const MEMORY_LINES: readonly (readonly [key: string, line: string])[] = [
  ['active', 'Active'],
  ['inactive', 'Inactive'],
  ['wired', ''],
  ['laundry', ''],
  ['buffers', 'Buffers'],
  ['cached', 'Cached'],
  ['writeBack', 'Writeback'],
  ['dirty', 'Dirty'],
  ['writeBackTmp', 'WritebackTmp'],
  ['shared', 'Shmem'],
  ['slab', 'Slab'],
  ['sreclaimable', 'SReclaimable'],
  ['sunreclaim', 'SUnreclaim'],
  ['pageTables', 'PageTables'],
  ['swapCached', 'SwapCached'],
  ['commitLimit', 'CommitLimit'],
  ['committedAS', 'Committed_AS'],
  ['highTotal', 'HighTotal'],
  ['highFree', 'HighFree'],
  ['lowTotal', 'LowTotal'],
  ['lowFree', 'LowFree'],
  ['swapTotal', 'SwapTotal'],
  ['swapFree', 'SwapFree'],
  ['mapped', 'Mapped'],
  ['vmallocTotal', 'VmallocTotal'],
  ['vmallocUsed', 'VmallocUsed'],
  ['vmallocChunk', 'VmallocChunk'],
  ['hugePagesTotal', 'HugePages_Total'],
  ['hugePagesFree', 'HugePages_Free'],
  ['hugePagesRsvd', 'HugePages_Rsvd'],
  ['hugePagesSurp', 'HugePages_Surp'],
  ['hugePageSize', 'Hugepagesize'],
];

/**
 * Returns sizes in bytes, and page counts for `hugePages…`.
 *
 * @param meminfo the contents of `/proc/meminfo`, or '' if unavailable, which makes its fields 0
 * @param measured fallback totals from the runtime, in bytes
 */
export function memoryFacts(
  meminfo: string,
  measured: { readonly total: number; readonly free: number },
): Record<string, number> {
  const lines = keyedLines(meminfo, ':');
  const amount = (line: string) => {
    const [number = '0', unit] = (lines.get(line) ?? '0').split(' ');
    return Number(number) * (unit === 'kB' ? 1024 : 1);
  };
  const isKnown = lines.has('MemTotal');
  const total = isKnown ? amount('MemTotal') : measured.total;
  const free = isKnown ? amount('MemFree') : measured.free;
  const used = Math.max(0, total - free - amount('Buffers') - amount('Cached'));
  return {
    total,
    available: isKnown ? amount('MemAvailable') : free,
    used,
    usedPercent: total === 0 ? 0 : (used / total) * 100,
    free,
    ...Object.fromEntries(MEMORY_LINES.map(([key, line]) => [key, amount(line)])),
    // Consul 1.8 has the same keys in lower case.
    ...Object.fromEntries(MEMORY_LINES.map(([key, line]) => [key.toLowerCase(), amount(line)])),
  };
}

/** Returns one entry per logical processor. */
export function cpuFacts(cpuinfo: string): Record<string, unknown>[] {
  const blocks = cpuinfo.split(/\n\s*\n/).map((block) => keyedLines(block, ':'));
  return blocks
    .filter((lines) => lines.has('processor'))
    .map((lines) => ({
      cpu: Number(lines.get('processor')),
      vendorId: lines.get('vendor_id') ?? '',
      family: lines.get('cpu family') ?? '',
      model: lines.get('model') ?? '',
      stepping: wholeNumber(lines.get('stepping')),
      physicalId: lines.get('physical id') ?? '',
      coreId: lines.get('core id') ?? '',
      cores: 1,
      modelName: lines.get('model name') ?? '',
      mhz: Number(lines.get('cpu MHz') ?? 0) || 0,
      cacheSize: wholeNumber(lines.get('cache size')?.replace(/ KB$/, '')),
      flags: (lines.get('flags') ?? lines.get('Features') ?? '').split(' ').filter((flag) => flag !== ''),
      microcode: lines.get('microcode') ?? '',
    }));
}

export interface Platform {
  /** `debian`, `ubuntu`, … */
  readonly platform: string;
  readonly platformFamily: string;
  readonly platformVersion: string;
}

/** @param osRelease the contents of `/etc/os-release`, or '' if unavailable */
export function platformFacts(osRelease: string): Platform {
  const lines = keyedLines(osRelease, '=');
  const textOf = (key: string) => (lines.get(key) ?? '').replace(/^(["'])(.*)\1$/, '$2');
  const platform = textOf('ID');
  return {
    platform,
    platformFamily: FAMILIES[platform] ?? textOf('ID_LIKE').split(' ')[0] ?? '',
    platformVersion: textOf('VERSION_ID'),
  };
}

const FAMILIES: Readonly<Record<string, string>> = {
  debian: 'debian',
  ubuntu: 'debian',
  linuxmint: 'debian',
  raspbian: 'debian',
  fedora: 'fedora',
  centos: 'rhel',
  rhel: 'rhel',
  rocky: 'rhel',
  almalinux: 'rhel',
  ol: 'rhel',
  amzn: 'rhel',
  alpine: 'alpine',
  arch: 'arch',
  opensuse: 'suse',
  'opensuse-leap': 'suse',
  sles: 'suse',
};

function keyedLines(text: string, separator: ':' | '='): ReadonlyMap<string, string> {
  const lines = new Map<string, string>();
  for (const line of text.split('\n')) {
    const at = line.indexOf(separator);
    if (at > 0) lines.set(line.slice(0, at).trim(), line.slice(at + 1).trim());
  }
  return lines;
}

function wholeNumber(text: string | undefined): number {
  const number = Number(text);
  return Number.isSafeInteger(number) ? number : 0;
}
