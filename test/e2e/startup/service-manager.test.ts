/** Tests systemd `Type=notify` support against a datagram socket that receives sender credentials. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, fetchJson, freePorts, portFlags } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli, temporaryFolder } from '../agent-process.ts';
import { hasTool } from '../tools.ts';

const folder = temporaryFolder();
afterAll(() => folder.remove());

/** Prints the sender's PID and the quoted payload of each datagram. */
const LISTENER = `
import json, socket, struct, sys
name = sys.argv[1]
listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listener.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
listener.bind('\\0' + name[1:] if name[0] == '@' else name)
print('listening', flush=True)
while True:
    data, notes, _, _ = listener.recvmsg(4096, 256)
    print(struct.unpack('iii', notes[0][2])[0], json.dumps(data.decode()), flush=True)
`;

test.skipIf(process.platform !== 'linux')('script checks do not inherit its variables', async () => {
  const ports = (await freePorts(1))(0);
  const check =
    'check { id = "env", name = "env", interval = "1s", args = ["sh", "-c", "echo [$NOTIFY_SOCKET$WATCHDOG_USEC$WATCHDOG_PID]"] }';
  const agent = startProcess({
    name: 'checking',
    args: [AGENT_PROGRAM, 'agent', '-dev', ...portFlags(ports), '-enable-local-script-checks', '-hcl', check],
    env: { NOTIFY_SOCKET: join(folder.path, 'absent'), WATCHDOG_USEC: '400000', WATCHDOG_PID: '1' },
  });
  onTestFinished(() => agent.stop('SIGKILL'));
  const url = `http://127.0.0.1:${ports.http}/v1/agent/checks`;
  expect(await eventually(async () => (await fetchJson(url)).env.Output || undefined)).toBe('[]\n');
});

const WITHOUT_FFI = ['--no-experimental-ffi'];

test.skipIf(process.platform !== 'linux')(
  'without FFI and koffi, the error names both remedies',
  async () => {
    const hook = join(folder.path, 'without-koffi.cjs');
    writeFileSync(
      hook,
      `require('node:module').registerHooks({ resolve: (name, context, next) => next(name === 'koffi' ? 'absent' : name, context) });`,
    );
    const flags = portFlags((await freePorts(1))(0));
    const agent = startProcess({
      name: 'silent',
      args: [...WITHOUT_FFI, '--require', hook, AGENT_PROGRAM, 'agent', '-dev', ...flags],
      env: { NOTIFY_SOCKET: join(folder.path, 'absent') },
    });
    onTestFinished(() => agent.stop('SIGKILL'));
    await eventually(() => agent.output().includes('Failed to notify'));
    expect(agent.output()).toContain('use the current Node.js 26, or install the npm package koffi');
  },
);

const cases = [
  [join(folder.path, 'notify'), []],
  [`@proconsul-test-${process.pid}`, []],
  [join(folder.path, 'through-koffi'), WITHOUT_FFI],
];

test.skipIf(!hasTool('python3') || process.platform !== 'linux').each(cases)(
  'sends ready, reloading, watchdog and stopping notifications to %s',
  async (address, nodeFlags) => {
    const listener = spawn('python3', ['-c', LISTENER, address], { stdio: ['ignore', 'pipe', 'inherit'] });
    let received = '';
    listener.stdout.on('data', (chunk: Buffer) => {
      received += chunk;
    });
    await eventually(async () => received.startsWith('listening'), 'the listener');
    const ports = (await freePorts(1))(0);
    const url = `http://127.0.0.1:${ports.http}`;
    const agent = startProcess({
      name: 'notifying',
      args: [...nodeFlags, AGENT_PROGRAM, 'agent', '-dev', ...portFlags(ports)],
      env: { NOTIFY_SOCKET: address, WATCHDOG_USEC: '400000' },
    });
    const messages = () =>
      received
        .split('\n')
        .slice(1, -1)
        .map((line) => line.replace(`${agent.pid} `, ''))
        .filter((line) => line !== '"WATCHDOG=1"')
        .map((line) => line.replace(/USEC=\d+/, 'USEC=…'));
    try {
      await eventually(async () => messages().includes('"READY=1"'), 'READY=1');
      expect(await fetchJson(`${url}/v1/agent/self`)).toHaveProperty('Config');
      await eventually(
        async () => received.split(`${agent.pid} "WATCHDOG=1"`).length > 3,
        'watchdog notifications',
      );
      expect(await cli({ url }, 'reload')).toMatchObject({ code: 0 });
      await agent.stop();
      await eventually(async () => messages().includes('"STOPPING=1"'), 'the end');
      expect(messages()).toEqual([
        '"READY=1"',
        '"RELOADING=1\\nMONOTONIC_USEC=…"',
        '"READY=1"',
        '"STOPPING=1"',
      ]);
    } finally {
      await agent.stop('SIGKILL');
      const ended = once(listener, 'exit');
      listener.kill();
      await ended;
    }
  },
);
