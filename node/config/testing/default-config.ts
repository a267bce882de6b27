/** Configuration fixture for tests. */

import { buildConfig, type Config } from '../config.ts';

export const DEFAULT_CONFIG: Config = buildConfig(
  { tree: { data_dir: '/data', bind_addr: '127.0.0.1' }, isDev: false, sources: [], warnings: [] },
  { hostname: 'host', interfaces: {} },
);
