/** The recorded verdicts of Consul 1.16.4. Run this file to record them again with PROCONSUL_CONSUL. */

import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { SEED } from '../seed.ts';
import { type CommandLine, combinedLines, systematicLines } from './command-lines.ts';
import { observedVerdict } from './verdicts.ts';

const TABLE = join(import.meta.dirname, 'consul-1.16.4.tsv');
const COMBINATIONS = 200;
const PARALLEL_AGENTS = 4;
/** Consul's errors for the settings that only Proconsul has. */
const ADDITION = /invalid config key|flag provided but not defined/;

export function recordedVerdicts(): { line: CommandLine; consul: string }[] {
  return readFileSync(TABLE, 'utf8')
    .split(/\r?\n/)
    .filter(Boolean)
    .map((row) => {
      const [consul = '', ...line] = row.split('\t');
      return { line, consul };
    });
}

export function isRecordedRelease(consul: string): boolean {
  return /^Consul v1\.16\.4\b/.test(execFileSync(consul, ['version'], { encoding: 'utf8' }));
}

async function record(consul: string): Promise<void> {
  if (!isRecordedRelease(consul)) throw new Error('PROCONSUL_CONSUL must be Consul 1.16.4');
  const pending = [...systematicLines(), ...combinedLines(SEED, COMBINATIONS)].entries();
  const rows: string[] = [];
  const work = async (): Promise<void> => {
    for (const [at, line] of pending) {
      const verdict = await observedVerdict([consul], line);
      rows[at] = ADDITION.test(verdict) ? '' : `${[verdict, ...line].join('\t')}\n`;
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_AGENTS }, work));
  writeFileSync(TABLE, rows.join(''));
}

if (import.meta.main) await record(process.env.PROCONSUL_CONSUL ?? 'consul');
