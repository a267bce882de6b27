/**
 * Instruments the product as its source is loaded: records cache hits, lets a request bypass the server's caches,
 * and plants a bug. The product itself has no hooks for any of this.
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import { appendFileSync } from 'node:fs';
import { type Edit, plant } from '../bugs.ts';
import { BUGS } from './bugs.ts';
import { HIT_COUNTERS } from './caches.ts';

export const UNCACHED_HEADER = 'x-test-uncached';

export interface Instrumentation {
  /** Receives one line for each cache that has a hit, from every process. */
  readonly hitsFile: string;
  readonly bug: string | undefined;
}

const BYPASS: readonly Edit[] = [
  {
    file: 'node/http/dispatch.ts',
    find: '    serve(incoming, response, target, match, callers);',
    replace: `    instruments.uncached.run(incoming.rawHeaders.some((name) => name.toLowerCase() === '${UNCACHED_HEADER}'), () => serve(incoming, response, target, match, callers));`,
  },
  // A copy of the tables also bypasses the indexes that are cached by their identity.
  {
    file: 'node/server/reads/read-cache.ts',
    find: '    return chain(this.#entryOf({ handler, args, view }, requester), ({ result }) => result);',
    replace: `    if (instruments.uncached.getStore()) {
      const { lowestIndex, tables, version, watches } = this.#store;
      const store = { lowestIndex, tables: { ...tables }, version, watches };
      const runner = new QueryRunner(store, this.#slices, { cachedAt() {}, store() {} });
      const hooks = { slices: this.#slices, rendered() {} };
      return chain(runner.find({ handler, args, view }, ''), (found) => new CachedResult(found.result, found.index, hooks));
    }
    return chain(this.#entryOf({ handler, args, view }, requester), ({ result }) => result);`,
  },
  {
    file: 'node/http/cached-read.ts',
    find: '  const { cache, tokenEpochs } = request.context;',
    replace: `  if (instruments.uncached.getStore()) return { reply: await fetch(parsed.options), headers: [] };
  const { cache, tokenEpochs } = request.context;`,
  },
];

/** Call before the product is imported. @throws Error if an edit no longer matches the source */
export function instrument({ bug, hitsFile }: Instrumentation): void {
  const recorded = new Set<string>();
  const hit = (name: string): void => {
    if (!recorded.has(name)) appendFileSync(hitsFile, `${name}\n`);
    recorded.add(name);
  };
  Object.assign(globalThis, { instruments: { hit, uncached: new AsyncLocalStorage<boolean>() } });
  const counters = HIT_COUNTERS.map(({ before, file, name, when }) => ({
    file,
    find: before,
    replace: `if (${when}) instruments.hit(${JSON.stringify(name)}); ${before}`,
  }));
  const planted = BUGS.find(({ name }) => name === bug)?.edits ?? [];
  plant({ name: bug ?? 'instruments', edits: [...BYPASS, ...counters, ...planted] });
}
