/** Serves the API on a Unix socket configured by `addresses.http` and `unix_sockets`. */

import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli, startAgent, temporaryFolder } from '../agent-process.ts';

const folder = temporaryFolder();
afterAll(() => folder.remove());

test('the CLI connects to the socket, which has the configured ownership', async () => {
  const path = join(folder.path, 'http.sock');
  const isRoot = process.getuid?.() === 0;
  const owner = isRoot ? 'user = "nobody" group = "4711"' : '';
  const agent = await startAgent(folder.path, 'local', [
    ...['-server', '-bootstrap', '-hcl'],
    `addresses { http = "unix://${path}" } unix_sockets { mode = "0660" ${owner} }`,
  ]);
  try {
    const members = await eventually(async () => {
      const { code, stdout } = await cli({ url: `unix://${path}` }, 'members');
      return code === 0 && stdout;
    }, 'the members');
    expect(members).toContain('local');
    const { mode, uid, gid } = lstatSync(path);
    expect(mode & 0o777).toBe(0o660);
    if (isRoot) expect([uid, gid]).toEqual([65_534, 4711]);
    expect(agent.process.output()).toContain(`Started HTTP server: address=${path} network=unix`);
  } finally {
    await agent.process.stop();
  }
});
