/**
 * Replays `testdata/*.txt`: blocks of commands, `----`, and their trace. `UPDATE_TRANSCRIPTS=1` rewrites the files.
 *
 * - `new [own-machine] [checked]` creates the watch with these facts, and a recovery window of 2 s.
 * - `port accepted|refused|unknown` sets the outcome of later probes.
 * - `hint`, `poll`, `no-path`, `connected`, `recheck`, `result STATUS [probed] [no-consent]` and `verdict KIND|none` are inputs.
 * - `advance MS` lets time pass.
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { PortWatch } from './port-watch.ts';

const FOLDER = join(import.meta.dirname, 'testdata');

test.each(readdirSync(FOLDER))('%s', (file) => {
  const stored = readFileSync(join(FOLDER, file), 'utf8');
  const run = new Run();
  const replayed = `${stored
    .trim()
    .split('\n\n')
    .map((block) => run.replay(block))
    .join('\n\n')}\n`;
  if (process.env.UPDATE_TRANSCRIPTS !== undefined) writeFileSync(join(FOLDER, file), replayed);
  else expect(replayed).toBe(stored);
});

class Run {
  #watch: PortWatch;
  #nowMs = 0;
  #outcome = 'accepted';
  #trace: string[] = [];

  replay(block: string): string {
    const lines = block.split('\n----')[0].split('\n');
    for (const line of lines.filter((each) => !each.startsWith('#'))) {
      this.#command(line.split(' '));
      this.#advance(0);
    }
    return [...lines, '----', ...this.#trace.splice(0)].join('\n');
  }

  #command([kind, ...words]: string[]): void {
    const [first] = words;
    if (kind === 'new') {
      this.#nowMs = 0;
      this.#watch = new PortWatch({
        isOwnMachine: words.includes('own-machine'),
        isChecked: () => words.includes('checked'),
        hasProbedCheck: () => words.includes('checked'),
        recoveryWindowMs: () => 2000,
        recoveryPauseMs: () => 400,
      });
    } else if (kind === 'port') this.#outcome = first;
    else if (kind === 'advance') this.#advance(Number(first));
    else if (kind === 'verdict')
      this.#step({ kind, verdict: first === 'none' ? undefined : { kind: first, witnesses: [] } });
    else
      this.#step({
        kind,
        check: 'c',
        isHeartbeat: !words.includes('probed'),
        result: { status: first },
        mayConnect: !words.includes('no-consent'),
      });
  }

  #advance(ms: number): void {
    const endMs = this.#nowMs + ms;
    while (this.#watch.nextDueMs <= endMs) {
      this.#nowMs = Math.max(this.#nowMs, this.#watch.nextDueMs);
      this.#step({ kind: 'tick' });
    }
    this.#nowMs = endMs;
  }

  #step(input): void {
    const print = (text: string) => this.#trace.push(`${this.#nowMs} ${text}`);
    const before = this.#watch.state;
    const effects = this.#watch.step(input, this.#nowMs);
    if (this.#watch.state !== before) print(`${before} -> ${this.#watch.state}`);
    for (const { kind, result } of effects) {
      print([kind, kind === 'probe' ? this.#outcome : result?.status].join(' ').trim());
      if (kind === 'probe') this.#step({ kind: 'probed', outcome: this.#outcome });
    }
  }
}
