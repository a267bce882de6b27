/** Protocol levels: which log commands, fields, snapshot tables and RPCs a release supports. */

/** The first release of each level that a peer may have. */
export const FIRST_RELEASE = {
  10: '0.11.0',
  11: '0.12.0',
} as const;

export type ProtocolLevel = keyof typeof FIRST_RELEASE;

/** The level of stored state, or of a peer, that declares none. Old log entries replay at the level that they had. */
export const BASE_LEVEL = 2;

/** Peers below this level are refused, and a leader raises the state to it before anything else. Declarations default to it. */
export const MIN_PEER_LEVEL: ProtocolLevel = 10;

/** The highest level that this release supports. */
export const SUPPORTED_LEVEL: ProtocolLevel = 11;

/** The level of an agent with this version, or `BASE_LEVEL` if it is too old for a peer. A version that is no release number counts as the current one. */
export function levelOfRelease(version: string): number {
  if (version === '') return BASE_LEVEL;
  const rank = rankOf(version);
  if (Number.isNaN(rank)) return SUPPORTED_LEVEL;
  const reached = Object.entries(FIRST_RELEASE).findLast(([, first]) => rankOf(first) <= rank);
  return reached === undefined ? BASE_LEVEL : Number(reached[0]);
}

export const UPGRADE_STEP = `Upgrade every member to ${FIRST_RELEASE[MIN_PEER_LEVEL]} first, or stop all members and start them with this release (docs/operate/upgrading.md)`;

/** @returns why a peer that announces this level is refused; undefined if it is recent enough */
export function outdatedPeerText(peer: string, level: number = BASE_LEVEL): string | undefined {
  if (level >= MIN_PEER_LEVEL) return undefined;
  return `Refusing ${peer}: it runs a release before ${FIRST_RELEASE[MIN_PEER_LEVEL]}. ${UPGRADE_STEP}`;
}

/** Orders releases by major and minor version, because a patch adds no level. NaN for other text. */
function rankOf(version: string): number {
  const [, major, minor] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  return Number(major) * 1e6 + Number(minor);
}

/** Identifies a level error by its text, which is all that reaches a gateway or the CLI. */
export const UPGRADE_REQUIRED = 'Upgrade required: ';
