/** Installs certificate files over SSH, which unlike the HTTPS API works after they have expired. */

import { execFile } from 'node:child_process';
import { existsSync, readdirSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { messageOf } from '../../../../shared/errors.ts';
import { guardFailedSpawns } from '../../../../shared/node/failed-spawns.ts';
import { readNamedFile } from '../../../../shared/node/text-file.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';

interface Machine {
  readonly host: string;
  readonly unit: string;
  /** The same path on this machine and on that one. */
  readonly folder: string;
}

/** Excludes the characters that ssh or the remote shell would interpret. */
const LINE = /^([\w:][\w.:-]*)\s+\S+\s+(server|client|gateway)\s+(\/[\w./+@-]*)$/;
const LINE_FORMAT = 'ADDRESS DATACENTER server|client|gateway /DIRECTORY';
const TIMEOUT_MS = 120_000;

/** @param root must contain each machine's directory, and is never copied itself @throws Error for an invalid line */
export function readMachines(path: string, root: string): Machine[] {
  if (!existsSync(path))
    throw new Error(
      `${path} does not exist. Create it with a line ${LINE_FORMAT} for each machine, or omit -machines and copy the renewed files yourself.`,
    );
  const lines = readNamedFile(path, 'Error reading -machines: ').split('\n');
  const machines = lines.flatMap((line, index) => {
    const content = line.replace(/#.*/, '').trim();
    if (content === '') return [];
    const [, host, role, given] = LINE.exec(content) ?? [];
    if (host === undefined || given === undefined)
      throw new Error(`${path}:${index + 1}: expected ${LINE_FORMAT}`);
    const folder = resolve(given);
    if (!folder.startsWith(`${root}/`) || !statSync(folder, { throwIfNoEntry: false })?.isDirectory())
      throw new Error(`${path}:${index + 1}: ${folder} is not a directory below ${root}`);
    return { host, folder, unit: role === 'gateway' ? 'proconsul-gateway' : 'proconsul' };
  });
  if (machines.length === 0) throw new Error(`${path} lists no machine`);
  return machines;
}

/** Continues after a failure. @throws Error that names the machines that were not updated */
export async function installOnMachines(machines: readonly Machine[], io: CliIo): Promise<void> {
  const failed = new Set<string>();
  for (const { folder, host, unit } of machines) {
    const files = readdirSync(folder).flatMap((name) => (name.endsWith('.pem') ? join(folder, name) : []));
    try {
      await run('scp', [...files, `root@${host.includes(':') ? `[${host}]` : host}:${folder}/`], io);
      // Sends SIGHUP, and leaves a stopped service stopped.
      await run('ssh', [`root@${host}`, 'systemctl', 'try-reload-or-restart', unit], io);
      io.out(`==> Installed on ${host}\n`);
    } catch (error) {
      io.err(`${host}: ${messageOf(error)}\n`);
      failed.add(host);
    }
  }
  if (failed.size > 0)
    throw new Error(`Not installed on ${[...failed].join(', ')}. Fix the cause and repeat the command.`);
}

function run(program: string, args: readonly string[], { env }: CliIo): Promise<void> {
  return new Promise((done, fail) => {
    guardFailedSpawns();
    execFile(program, args, { env, timeout: TIMEOUT_MS }, (error, _stdout, stderr) => {
      if (error === null) done();
      else fail(new Error(error.killed ? `${program} timed out` : stderr.trim() || error.message));
    }).stdin?.end();
  });
}
