/** Persists agent tokens set through the API, if `acl.enable_token_persistence` is on. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, systemCodeOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { struct, text } from '../../shared/model/schema.ts';
import { type AgentTokenKind, AgentTokens, type SetTokens } from '../acl/agent-tokens.ts';
import type { Config } from '../config/config.ts';
import { readJson } from '../lib/go-json.ts';
import { writeFileAtomic } from './data-dir.ts';
import type { Manifest } from './manifest/manifest.ts';

/** Consul's file format. `agent_master` is the name used before 1.11. */
const TokenFile = struct(
  '',
  {
    replication: text(),
    agent_recovery: text(),
    default: text(),
    dns: text(),
    agent: text(),
    config_file_service_registration: text(),
    agent_master: text(),
  },
  { drops: 'all' },
);

const NAMES = {
  replication: 'replication',
  agentRecovery: 'agent_recovery',
  default: 'default',
  dns: 'dns',
  agent: 'agent',
  configFileServiceRegistration: 'config_file_service_registration',
} as const satisfies Record<AgentTokenKind, string>;
const KINDS = Object.keys(NAMES) as AgentTokenKind[];

type TokenConfig = Pick<Config, 'acl' | 'dataDir'>;

export function createAgentTokens(config: TokenConfig, log: Logger, manifest?: Manifest): AgentTokens {
  const file = fileOf(config);
  const persist = (set: SetTokens) => {
    const entries = KINDS.map((kind) => [NAMES[kind], set[kind] || undefined]);
    if (file === undefined) return;
    writeFileAtomic(file, JSON.stringify(Object.fromEntries(entries)));
    manifest?.add(file, []);
  };
  return new AgentTokens(config.acl.tokens, persistedTokens(config, log), persist);
}

/** Loads the persisted tokens. A malformed file is logged and ignored. @returns undefined if the file is unreadable */
export function persistedTokens(config: TokenConfig, log: Logger): SetTokens | undefined {
  const file = fileOf(config);
  if (file === undefined) return {};
  const persisted = tokensIn(file, log);
  for (const kind of KINDS)
    if (persisted?.[kind] !== undefined && config.acl.tokens[kind] !== '')
      log.warn(
        `"${NAMES[kind]}" token present in both the configuration and persisted token store, using the persisted token`,
      );
  return persisted;
}

/** @throws GoJsonError */
export function decodeTokens(bytes: Uint8Array): SetTokens {
  const { agent_master: old, ...found } = readJson(bytes, TokenFile);
  const named = { ...found, agent_recovery: found.agent_recovery || old };
  return Object.fromEntries(
    KINDS.flatMap((kind) => (named[NAMES[kind]] === '' ? [] : [[kind, named[NAMES[kind]]]])),
  );
}

function fileOf({ acl, dataDir }: TokenConfig): string | undefined {
  return acl.enableTokenPersistence && dataDir !== undefined ? join(dataDir, 'acl-tokens.json') : undefined;
}

function tokensIn(file: string, log: Logger): SetTokens | undefined {
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(file);
  } catch (error) {
    if (systemCodeOf(error) === 'ENOENT') return {};
    log.error('failed to read the persisted tokens', { file, error: messageOf(error) });
    return undefined;
  }
  try {
    return decodeTokens(bytes);
  } catch (error) {
    log.error('failed to decode the persisted tokens', {
      file,
      error: messageOf(error),
      remedy: 'set the tokens again with `proconsul acl set-agent-token`',
    });
    return {};
  }
}
