/** The Node.js versions that the README names. */

import { dirname, join } from 'node:path';
import { hasTool } from './e2e/tools.ts';

const CONDA = join(import.meta.dirname, '../.cache/conda');

/** `.ci/run` installs the older versions, each with its own npm. */
export const NODES = {
  20: join(CONDA, 'node20/bin/node'),
  22: join(CONDA, 'node22/bin/node'),
  24: join(CONDA, 'node24/bin/node'),
  26: process.execPath,
};

export type Version = keyof typeof NODES;

export const hasAllNodes = (): boolean => Object.values(NODES).every((path) => hasTool(`"${path}"`));

/** The environment of a user who has that Node first on the PATH, and none of the checkout's tools. */
export function environmentOf(version: Version): NodeJS.ProcessEnv {
  const system = (process.env.PATH ?? '').split(':').filter((entry) => !entry.includes('node_modules'));
  return {
    ...process.env,
    PATH: [dirname(NODES[version]), ...system].join(':'),
    npm_config_audit: 'false',
    npm_config_prefer_offline: 'true',
    npm_config_update_notifier: 'false',
  };
}
