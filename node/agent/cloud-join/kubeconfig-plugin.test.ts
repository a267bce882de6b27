import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { isPosix } from '../../../shared/testing/platform.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { clusterFrom } from './kubeconfig.ts';
import { PluginCredentials } from './kubeconfig-plugin.ts';

const apiVersion = 'client.authentication.k8s.io/v1';
const printing = (status: object, more: object = {}) =>
  `echo '${JSON.stringify({ kind: 'ExecCredential', apiVersion, status, ...more })}'`;

/** The plugin is a shell script beside the kubeconfig. `$0.out` is a file for its notes. */
function setUp(script: string, exec: object = {}, user: object = {}) {
  const folder = mkdtempSync(join(tmpdir(), 'plugin-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'plugin'), `#!/bin/sh\n${script}`, { mode: 0o755 });
  const extensions = [{ name: 'client.authentication.k8s.io/exec', extension: { audience: 'a' } }];
  const cluster = { server: 'https://api.example', 'certificate-authority-data': btoa('CA'), extensions };
  const config = {
    'current-context': 'here',
    contexts: [{ name: 'here', context: { cluster: 'c', user: 'u' } }],
    clusters: [{ name: 'c', cluster }],
    users: [{ name: 'u', user: { exec: { apiVersion, command: './plugin', ...exec }, ...user } }],
  };
  writeFileSync(join(folder, 'config'), JSON.stringify(config));
  const { clock } = simulatedEnv(1);
  const credentials = new PluginCredentials(clock);
  const env = { PATH: process.env.PATH, A: 'inherited', B: 'inherited' };
  const out = join(folder, 'plugin.out');
  return {
    clock,
    authenticate: async () => credentials.authenticate(clusterFrom(join(folder, 'config'), env)),
    notes: () => (existsSync(out) ? readFileSync(out, 'utf8').trim().split('\n') : []),
  };
}

test.runIf(isPosix)(
  'a plugin gets its arguments, variables and cluster, and returns a token and a certificate',
  async () => {
    const status = { token: 't', clientCertificateData: 'CERT', clientKeyData: 'KEY' };
    const { authenticate, notes } = setUp(
      `printf '%s\\n' "$KUBERNETES_EXEC_INFO" "$@" $A $B >$0.out; ${printing(status)}`,
      { args: ['a b', '$A;'], env: [{ name: 'B', value: 'own' }], provideClusterInfo: true },
      { as: 'sync' },
    );
    expect((await authenticate()).request).toMatchObject({
      headers: { authorization: 'Bearer t', 'impersonate-user': 'sync' },
      tls: { ca: 'CA', cert: 'CERT', key: 'KEY', rejectUnauthorized: true },
    });
    const [given = '', ...others] = notes();
    expect(others).toEqual(['a b', '$A;', 'inherited', 'own']);
    const cluster = {
      server: 'https://api.example',
      'certificate-authority-data': btoa('CA'),
      config: { audience: 'a' },
    };
    expect(JSON.parse(given)).toEqual({
      kind: 'ExecCredential',
      apiVersion,
      spec: { cluster, interactive: false },
    });
  },
);

test('a token in the kubeconfig takes precedence', async () => {
  const { authenticate } = setUp('exit 1', {}, { token: 'static' });
  expect((await authenticate()).request.headers).toEqual({ authorization: 'Bearer static' });
});

test.runIf(isPosix).for([
  [600, 590],
  [86_400, 3600],
  [undefined, 3600],
] as const)('a credential that is valid for %s s is shared for %d s', async ([validS, sharedS]) => {
  const expirationTimestamp = validS && new Date(simulatedEnv(1).clock.nowMs() + validS * 1000);
  const { authenticate, clock, notes } = setUp(
    `echo run >>$0.out; ${printing({ token: 't', expirationTimestamp })}`,
  );
  await Promise.all([authenticate(), authenticate()]);
  clock.advance(sharedS * 1000 - 1);
  await authenticate();
  expect(notes()).toHaveLength(1);
  clock.advance(1);
  await authenticate();
  expect(notes()).toHaveLength(2);
});

test.runIf(isPosix)('a plugin that hangs is killed, and runs again for the next request', async () => {
  const { authenticate, clock, notes } = setUp(
    `[ -e $0.out ] || { echo $$ >$0.out; exec sleep 600; }; ${printing({ token: 't' })}`,
  );
  const hanging = authenticate();
  const pid = await eventually(() => notes()[0] || undefined);
  clock.advance(30_000);
  await expect(hanging).rejects.toThrow('plugin failed: timed out');
  await eventuallyHolds(() => expect(() => process.kill(Number(pid), 0)).toThrow('ESRCH'));
  expect((await authenticate()).request.headers).toEqual({ authorization: 'Bearer t' });
});

test.runIf(isPosix).for([
  ['echo Log in first >&2; exit 3', {}, /plugin failed: exit status 3: Log in first$/],
  [
    '',
    { command: 'absent-plugin', installHint: 'Install it' },
    /absent-plugin failed: not found: Install it$/,
  ],
  ['yes', {}, /returned more than 1048576 bytes/],
  ['echo secret', {}, /failed: its output is not JSON$/],
  [printing({ token: 't' }, { apiVersion: `${apiVersion}beta1` }), {}, /not an ExecCredential of .*v1$/],
  [printing({}), {}, /neither a token nor a certificate/],
  [printing({ clientKeyData: 'KEY' }), {}, /only one of a certificate and its key/],
  [printing({ token: 't', expirationTimestamp: 'soon' }), {}, /expirationTimestamp/],
  ['', { interactiveMode: 'Always' }, /interactiveMode Always: want Never or IfAvailable/],
  ['', { apiVersion: `${apiVersion}alpha1` }, /whose apiVersion is not/],
  ['', { command: '' }, /without a command/],
  ['', { args: 'a b' }, /whose args are not/],
  ['', { env: { A: 'b' } }, /whose env is not/],
] as const)('the script %j with the settings %j fails with %s', async ([script, exec, message]) => {
  await expect(setUp(script, exec).authenticate()).rejects.toThrow(message);
});
