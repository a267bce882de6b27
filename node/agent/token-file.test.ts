import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, expect, test } from 'vitest';
import { createLogger, formatLogLine, silentLogger } from '../../shared/log.ts';
import { reportedMode } from '../../shared/testing/platform.ts';
import type { ConfiguredTokens } from '../acl/agent-tokens.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { createAgentTokens, persistedTokens } from './token-file.ts';

let dataDir: string;
let file: string;
beforeEach(() => {
  dataDir = mkdtempSync(join(tmpdir(), 'agent-tokens-'));
  file = join(dataDir, 'acl-tokens.json');
});

const config = (tokens: Partial<ConfiguredTokens> = {}, enableTokenPersistence = true) => ({
  dataDir,
  acl: {
    ...DEFAULT_CONFIG.acl,
    enableTokenPersistence,
    tokens: { ...DEFAULT_CONFIG.acl.tokens, ...tokens },
  },
});
const open = (...given: Parameters<typeof config>) => createAgentTokens(config(...given), silentLogger);

test('API-set tokens persist in an owner-only file and override configured ones', () => {
  const tokens = open({ default: 'configured', agent: 'a' });
  const notifications: string[] = [];
  tokens.subscribe((kind) => notifications.push(kind));
  expect([tokens.default, tokens.agent]).toEqual(['configured', 'a']);
  tokens.set('default', 'set');
  tokens.set('agentRecovery', 'r');
  tokens.set('agent', '');
  expect([tokens.default, tokens.agent, notifications]).toEqual([
    'set',
    'set',
    ['default', 'agentRecovery', 'agent'],
  ]);
  expect(JSON.parse(readFileSync(file, 'utf8'))).toEqual({ default: 'set', agent_recovery: 'r' });
  expect(statSync(file).mode & 0o777).toBe(reportedMode(0o600));

  const lines: string[] = [];
  const sink = { wants: () => true, write: (record: never) => void lines.push(formatLogLine(record)) };
  const again = createAgentTokens(
    config({ default: 'configured' }),
    createLogger('agent', [sink], () => 0),
  );
  expect([again.default, again.agentRecovery]).toEqual(['set', 'r']);
  expect(lines).toEqual([expect.stringContaining('"default" token present in both the configuration and')]);
});

test('without persistence, nothing is written and a reload discards API-set tokens', () => {
  const tokens = open({ default: 'configured' }, false);
  tokens.set('default', 'set');
  expect(() => statSync(file)).toThrow();
  const next = config({ default: 'other' }, false);
  tokens.configure(next.acl.tokens, persistedTokens(next, silentLogger));
  expect(tokens.default).toBe('other');
});

test('a token that cannot be persisted is not applied', () => {
  const tokens = createAgentTokens({ ...config(), dataDir: join(dataDir, 'none') }, silentLogger);
  expect(() => tokens.set('default', 'x')).toThrow('ENOENT');
  expect(tokens.default).toBe('');
});

test('files of older agents are read, damaged ones are not', () => {
  writeFileSync(file, '{"agent_master":"m","agent":"a"}');
  expect([open().agentRecovery, open().agent]).toEqual(['m', 'a']);
  writeFileSync(file, '{');
  expect(open({ default: 'd' }).default).toBe('d');
});

test('a reload that cannot read the file keeps the API-set tokens', () => {
  const tokens = open();
  tokens.set('default', 'set');
  rmSync(file);
  mkdirSync(file);
  tokens.configure(config().acl.tokens, persistedTokens(config(), silentLogger));
  expect(tokens.default).toBe('set');
});
