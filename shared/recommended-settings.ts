/**
 * The settings that generated configurations enable. Their defaults are the safer side, or depend on the site. The
 * table feeds `init`, and through it Compose and Helm, the launchers, `doctor` and docs/reference/deployment.md.
 */

export interface Installation {
  readonly servers: number;
  /** Absent if nothing is stored on disk. */
  readonly dataDir?: string | undefined;
  /** `npm start` and `npm run cluster`, whose callers all have one address and one machine. */
  readonly isLocal?: boolean;
}

type Value = string | number | boolean;

export interface Recommendation {
  readonly on: 'server' | 'gateway';
  /** @returns undefined if the setting does not suit the installation */
  readonly value: (installation: Installation) => Value | undefined;
  readonly effect: string;
  /** The warning of `doctor` that recommends it. Absent if the right value depends on the load, or the default is safer. */
  readonly warning?: string;
}

export const RECOMMENDED = {
  undo_window: {
    on: 'server',
    value: () => '24h',
    effect: 'Keeps deleted and overwritten values, including secrets, for `proconsul undo`',
  },
  'autopilot.min_quorum': {
    on: 'server',
    // Smaller clusters grow to three, as the Helm chart's does.
    value: ({ servers }) => Math.max(3, servers),
    effect:
      'With more than three servers, a crashed one keeps its vote until it is replaced. Use the number of servers',
  },
  'snapshot_agent.default_storage.enabled': {
    on: 'server',
    value: ({ dataDir }) => (dataDir === undefined ? undefined : true),
    effect: 'Saves hourly backups, within 1 GiB',
    warning: 'no-backup',
  },
  GATEWAY_PROCESSES: {
    on: 'gateway',
    value: () => 1,
    effect: 'Runs one process, whatever the number of cores. Raise it if one core is not enough',
  },
  GATEWAY_MAX_HELD_PER_ADDRESS: {
    on: 'gateway',
    value: ({ isLocal }) => (isLocal ? undefined : 100),
    effect:
      "Keeps held requests from using up a proxy's connections. Raise it together with the proxy's limit",
    warning: 'held-requests',
  },
  GATEWAY_STALE_IF_ERROR: {
    on: 'gateway',
    value: () => '2h',
    effect: 'Without servers, keeps serving DNS and stale reads from stored responses',
  },
  GATEWAY_ACL_CACHE_TTL: {
    on: 'gateway',
    value: () => '2h',
    effect: 'Allows stored responses with ACLs. During an outage, a revoked token may then read its own',
  },
  GATEWAY_STATE_DIR: {
    on: 'gateway',
    value: ({ dataDir }) => dataDir && `${dataDir.replace(/\/$/, '')}/gateway`,
    effect: 'Keeps stored responses across a restart',
  },
} satisfies Record<string, Recommendation>;

/** Its values appear in the manual and in remedies. */
export const TYPICAL: Installation = { servers: 3, dataDir: '/var/lib/proconsul' };

export function recommendedFor(
  role: Recommendation['on'],
  installation: Installation,
): { name: string; value: Value; effect: string }[] {
  return Object.entries<Recommendation>(RECOMMENDED).flatMap(([name, row]) => {
    const value = row.value(installation);
    return row.on === role && value !== undefined ? { name, value, effect: row.effect } : [];
  });
}

/** A server's settings, in the form of a JSON configuration file. No two settings may share a block. */
export function recommendedConfig(installation: Installation): object {
  const trees = recommendedFor('server', installation).map(({ name, value }) =>
    name.split('.').reduceRight<unknown>((inner, key) => ({ [key]: inner }), value),
  );
  return Object.assign({}, ...trees);
}

/** As a line of HCL, or of `gateway.env`. */
export function assignment(name: string, value: Value | undefined): string {
  if (name.startsWith('GATEWAY_'))
    return /^\w+$/.test(`${value}`) ? `${name}=${value}` : `${name}="${value}"`;
  const [block, ...inner] = name.split('.');
  return inner.length === 0
    ? `${name} = ${JSON.stringify(value)}`
    : `${block} { ${assignment(inner.join('.'), value)} }`;
}

/** The typical assignment as Markdown. */
export function advice(name: keyof typeof RECOMMENDED): string {
  return `\`${assignment(name, RECOMMENDED[name].value(TYPICAL))}\``;
}
