/** Sends patterns of the grammar to a server as filters, events and query templates, and reports the long turns. */

import { startCluster } from '../../../launch/local-cluster.ts';
import { Dice } from '../dice.ts';
import { UNEXPECTED } from '../target.ts';
import { randomPattern } from './grammar.ts';

export interface PatternOptions {
  readonly seed: number;
  readonly count: number;
  /** The CPU time from which a turn of the event loop is a problem. */
  readonly limitMs: number;
  readonly tell?: (line: string) => void;
}

export interface PatternReport {
  readonly problems: readonly string[];
  /** The number of requests by kind and outcome, such as `filter accepted`. */
  readonly outcomes: Readonly<Record<string, number>>;
  readonly longestMs: number;
}

/** Each of these has stalled a release, or costs the most of its kind. */
const KNOWN_PATTERNS = [
  `(?i)[${'B-\\x{00001e942}'.repeat(1000)}]`,
  '(?i)[B-\\x{10000}]'.repeat(900),
  'a{1000}'.repeat(1300),
  '(a?){500}a{400}\\bx',
  '^\\pL{990}$',
  `(${'.'.repeat(8000)}|a)${'.'.repeat(8000)}x`,
  `${'(a?){500}'.repeat(9)}a{400}\\bx`,
];
const MAX_PATTERN_LENGTH = 16_384;
/** The default of `max_header_bytes`, less the headers. */
const MAX_TARGET_BYTES = 64_000;
/** Longer patterns are compiled, but do not fit in a gossip message. */
const EVENT_PATTERN_LENGTH = 200;

export async function sendPatterns({ count, limitMs, seed, tell }: PatternOptions): Promise<PatternReport> {
  const problems: string[] = [];
  const outcomes: Record<string, number> = {};
  let [current, longestMs] = ['', 0];
  await using cluster = await startCluster({
    servers: 1,
    hasGateway: false,
    env: { NODE_OPTIONS: `--import=${import.meta.resolve('../costly/turn-probe.ts')}`, TURN_PROBE_MS: '20' },
    onOutput(_, text) {
      if (current === '') return;
      const turnsMs = [...text.matchAll(/^turn probe: (\d+) ms$/gm)].map(([, ms]) => Number(ms));
      longestMs = Math.max(longestMs, ...turnsMs);
      const found = [
        ...turnsMs.filter((ms) => ms >= limitMs).map((ms) => `${ms} ms`),
        UNEXPECTED.exec(text)?.[0],
      ];
      for (const each of found.filter(Boolean)) {
        problems.push(`${current}: ${each}`);
        tell?.(`PROBLEM ${current}: ${each}`);
      }
    },
  });
  const server = await cluster.leader();
  const send = async (what: string, path: string, init: RequestInit = {}): Promise<string | undefined> => {
    const response = await cluster.fetch(server, path, init);
    const text = await response.text();
    if (UNEXPECTED.test(text)) problems.push(`${current}: ${text.slice(0, 300)}`);
    const outcome = `${what} ${response.ok ? 'accepted' : 'refused'}`;
    outcomes[outcome] = (outcomes[outcome] ?? 0) + 1;
    return response.ok ? text : undefined;
  };
  const dice = new Dice(seed);
  const noise = (length: number) => Array.from({ length }, () => dice.one(['a', 'a', 'b', 'é'])).join('');
  for (const [i, text] of ['web', 'a'.repeat(4000), noise(4000), noise(300_000)].entries())
    await cluster.call(server, 'agent/service/register', {
      ID: `s${i}`,
      Name: 's',
      Address: text,
      Tags: [text],
    });

  for (let i = 0; i < KNOWN_PATTERNS.length + count; i++) {
    const pattern =
      KNOWN_PATTERNS[i] ??
      randomPattern(dice, dice.one([60, EVENT_PATTERN_LENGTH, 2000, MAX_PATTERN_LENGTH]));
    const label = `pattern ${i}, ${JSON.stringify(pattern.slice(0, 80))} (${pattern.length} characters)`;
    const encodedBytes = encodeURIComponent(pattern).length + 50;
    const copies = Math.min(dice.one([1, 1, 10, 500]), Math.floor(MAX_TARGET_BYTES / encodedBytes));
    if (copies > 0) {
      current = `${copies} of ${label} in a filter`;
      const tests = Array.from({ length: copies }, (_, n) => `Address matches \`${pattern}${n || ''}\``);
      const filter = tests.join(' or ');
      await send(
        'filter',
        `${dice.one(['agent/services', `catalog/node/${server.name}`])}?${new URLSearchParams({ filter })}`,
      );
      current = `${label} in an event`;
      await send('event', `event/fire/e?${new URLSearchParams({ service: 's', tag: pattern })}`, {
        method: 'PUT',
      });
    }
    current = `${label} in a template`;
    const query = {
      Name: 'a',
      Template: { Type: 'name_prefix_match', Regexp: pattern },
      Service: { Service: 'x' },
    };
    const created = await send('template', 'query', { method: 'POST', body: JSON.stringify(query) });
    if (created === undefined) continue;
    for (const name of ['a'.repeat(128), 'a'.repeat(1024), `a${noise(1023)}`])
      await send('name', `query/${encodeURIComponent(name)}/${dice.one(['execute', 'explain'])}`);
    await send('removal', `query/${JSON.parse(created).ID}`, { method: 'DELETE' });
  }
  return { problems, outcomes, longestMs };
}
