/** Finds out whether an agent starts with a command line. A verdict is `STARTS` or the error message. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { runStartupChecks } from '../../node/cli/commands/validate.ts';
import { buildConfig, type Config } from '../../node/config/config.ts';
import { parseFlags } from '../../node/config/flags.ts';
import { AGENT_FLAGS, loadConfig } from '../../node/config/load.ts';
import type { HostFacts } from '../../node/config/setting-kinds.ts';
import { messageOf } from '../../shared/errors.ts';
import { HANG_MS } from '../../shared/testing/eventually.ts';
import { type CommandLine, HOST_ADDRESS } from './command-lines.ts';

export const STARTS = 'starts';

const CIDR = `${HOST_ADDRESS}/24`;
const HOST: HostFacts = {
  hostname: 'host',
  interfaces: {
    eth0: [
      {
        address: HOST_ADDRESS,
        cidr: CIDR,
        family: 'IPv4',
        internal: false,
        mac: '',
        netmask: '255.255.255.0',
      },
    ],
  },
};
/** Makes a network namespace look like `HOST`. Both ends of its link are inside it. */
const SETUP = `ip -batch - <<END || exit 99
link set lo up
link add eth0 type veth peer name peer0
address add ${CIDR} dev eth0
link set peer0 up
link set eth0 up
END
exec "$@"`;

/** The part of a lookup error that depends on the machine. */
const RESOLVER = / on \S+:53: .*/;

const CURRENT_READER = { AGENT_FLAGS, buildConfig, loadConfig, parseFlags };

/** @param reader that of a release, or by default the current one */
export function configOf(line: CommandLine, reader = CURRENT_READER): Config {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'start-'));
  const flags = reader.parseFlags(withFiles(line, folder.path), reader.AGENT_FLAGS);
  return reader.buildConfig(reader.loadConfig(flags), HOST);
}

/** Runs Proconsul's startup checks in this process, without opening a port. */
export async function checkedVerdict(line: CommandLine): Promise<string> {
  try {
    await runStartupChecks(configOf(line), true);
    return STARTS;
  } catch (error) {
    return messageOf(error);
  }
}

/** Starts Consul or Proconsul in a network namespace. @throws Error if it neither starts nor exits */
export async function observedVerdict(program: readonly string[], line: CommandLine): Promise<string> {
  using folder = mkdtempDisposableSync(join(tmpdir(), 'start-'));
  const command = [...program, 'agent', ...withFiles(line, folder.path)];
  const child = spawn('unshare', ['--net', 'sh', '-c', SETUP, 'sh', ...command], {
    cwd: folder.path,
    env: { PATH: process.env.PATH, CHECKPOINT_DISABLE: '1' },
    timeout: HANG_MS,
    killSignal: 'SIGKILL',
  });
  let output = '';
  const isRunning = (): boolean => output.includes('Consul agent running!');
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk) => {
      output += chunk;
      if (isRunning()) child.kill('SIGKILL');
    });
  const [code] = await once(child, 'close');
  if (isRunning()) return STARTS;
  if (code !== 1 && code !== 2) throw new Error(`no verdict for ${line.join(' ')}:\n${output}`);
  return errorIn(output.replaceAll(`${folder.path}/`, ''));
}

function withFiles(line: CommandLine, folder: string): string[] {
  return line.map((word, at) => {
    if (word.startsWith('-')) return word;
    const path = join(folder, `${at}.${word.startsWith('{') ? 'json' : 'hcl'}`);
    writeFileSync(path, word);
    return `-config-file=${path}`;
  });
}

function errorIn(output: string): string {
  const [, logged, fatal, printed] =
    /Error starting agent: error=([\s\S]*?)^ *\d{4}-|^((?:panic:|invalid |flag provided).*)|^==> (?!Starting|Log data)([\s\S]*)/m.exec(
      output,
    ) ?? [];
  return (logged ?? fatal ?? printed ?? output)
    .replace(/\s+/g, ' ')
    .replace(RESOLVER, '')
    .trim()
    .slice(0, 160)
    .trim();
}
