/** Protocol levels: which log commands, fields, snapshot tables and RPCs a release supports. */

/** The first release of each level. Level 1 (0.1.0) had another wire protocol and cannot be a peer. */
export const FIRST_RELEASE = {
  2: '0.2.0',
  3: '0.3.0',
  4: '0.4.0',
  5: '0.5.0',
  6: '0.6.0',
  7: '0.7.0',
  8: '0.8.0',
  9: '0.10.0',
  10: '0.11.0',
} as const;

export type ProtocolLevel = keyof typeof FIRST_RELEASE;

/** The level of a peer, field or stored state that declares none. */
export const BASE_LEVEL: ProtocolLevel = 2;

/** The highest level that this release supports. */
export const SUPPORTED_LEVEL: ProtocolLevel = 10;

/** The level of an agent with this version. A version that is no release number counts as the current one. */
export function levelOfRelease(version: string): ProtocolLevel {
  if (version === '') return BASE_LEVEL;
  const rank = rankOf(version);
  if (Number.isNaN(rank)) return SUPPORTED_LEVEL;
  const reached = FIRST_RANKS.filter((first) => first <= rank);
  return Math.max(BASE_LEVEL, BASE_LEVEL + reached.length - 1) as ProtocolLevel;
}

const FIRST_RANKS = Object.values(FIRST_RELEASE).map(rankOf);

/** Orders releases by major and minor version, because a patch adds no level. NaN for other text. */
function rankOf(version: string): number {
  const [, major, minor] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  return Number(major) * 1e6 + Number(minor);
}

/** Identifies a level error by its text, because 0.2.0 agents relay only the error codes that they know. */
export const UPGRADE_REQUIRED = 'Upgrade required: ';
