/** A Vitest reporter for `npm test` that says why tests were skipped, and how to run them. */

import type { Reporter, TestModule, Vitest } from 'vitest/node';

export function skipSummary(): Reporter {
  let vitest: Vitest;
  return {
    onInit(instance) {
      vitest = instance;
    },
    onTestRunEnd(modules, _errors, reason) {
      const { tagsFilter, testNamePattern } = vitest.config;
      // A name filter or a failed hook skips tests too.
      if (reason !== 'passed' || testNamePattern !== undefined || !tagsFilter?.includes('!long')) return;
      for (const line of explanations(modules)) vitest.logger.log(line);
    },
  };
}

function* explanations(modules: readonly TestModule[]): Iterable<string> {
  const skipped = modules.flatMap((module) => [...module.children.allTests('skipped')]);
  const long = skipped.filter(({ tags }) => tags.includes('long')).length;
  const others = skipped.length - long;
  if (long > 0) yield `${long} skipped as "long" (simulations and fuzzing). Run them with: npm run test:long`;
  if (others > 0)
    yield `${others} skipped for lack of a program or platform feature. On Debian, run them with: .ci/run test`;
}
