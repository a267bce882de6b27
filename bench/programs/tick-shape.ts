/**
 * Shows whether this version of Node still needs `keepTickShape`: it does if only the second line has MEGAMORPHIC.
 *
 * npm run bench -- tick-shape
 */

import { execFileSync } from 'node:child_process';

/** @returns the states of V8's inline caches for the properties of a tick, after a collection without queued ticks */
function tickCachesAfter(setUp: string): Set<string> {
  const program = `
    import { keepTickShape } from ${JSON.stringify(new URL('../../shared/node/v8-tuning.ts', import.meta.url).href)};
    ${setUp}
    const tick = () => new Promise((resolve) => process.nextTick(resolve));
    for (let i = 0; i < 100; i++) await tick();
    await new Promise(setImmediate);
    for (let i = 0; i < 3; i++) gc();
    await tick();
    %DebugPrint(process.nextTick);`;
  const flags = ['--expose-gc', '--allow-natives-syntax', '--input-type=module', '-e', program];
  const output = execFileSync(process.execPath, flags, { encoding: 'utf8' });
  return new Set(output.match(/(?<=DefineKeyedOwnPropertyInLiteral )\w+/g));
}

console.log('with keepTickShape:', ...tickCachesAfter('keepTickShape();'));
console.log('without:', ...tickCachesAfter(''));
