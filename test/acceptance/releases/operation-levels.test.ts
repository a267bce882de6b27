/** The levels in the operations' declarations agree with what each earlier release declared. */

import { join } from 'node:path';
import { expect, test } from 'vitest';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { lacks } from '../../../shared/model/api/support.ts';
import { levelOfRelease } from '../../../shared/wire/protocol-level.ts';
import { isBefore, releaseBuild, TIER_RELEASES } from '../../releases.ts';

const nameOf = ({ method, path }) => `${method} ${path.replace(/\{\w+\}/g, '*')}`;

test.each(TIER_RELEASES.filter((version) => !isBefore(version, '0.2.0')))('%s', async (version) => {
  const released = await import(join(releaseBuild(version).root, 'shared/model/api/operations.ts'));
  const backend = { product: 'proconsul', level: levelOfRelease(version) };
  const supported = Object.values(OPERATIONS).filter(({ origin }) => !lacks(backend, origin));
  expect(supported.map(nameOf).sort()).toEqual(Object.values(released.OPERATIONS).map(nameOf).sort());
});
