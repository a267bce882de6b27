/** Watches at gateways with one and two processes, behind nftables with a short connection-tracking timeout. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { canUseNamespaces, hasTool } from '../e2e/tools.ts';

test.runIf(canUseNamespaces() && hasTool('nft'))(
  'a watch survives a firewall that forgets idle connections, over HTTP/1.1, HTTP/2 and TLS',
  async ({ signal }) => {
    const command = [process.execPath, join(import.meta.dirname, 'forgetful-firewall.ts')];
    const ownNetwork = join(import.meta.dirname, '../../.ci/own-network');
    const { stdout } = await promisify(execFile)(ownNetwork, command, { signal });
    const { control, ...watches } = JSON.parse(stdout);
    expect(control).toBe('nothing');
    expect(Object.keys(watches)).toHaveLength(16);
    expect(Object.entries(watches).filter(([, received]) => received !== '"new"')).toEqual([]);
  },
);
