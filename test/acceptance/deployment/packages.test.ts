/**
 * Installs the output of `npm run package` on minimal Debian systems and operates it as docs/operate/operations.md
 * and docs/guides/moving-from-consul.md describe.
 *
 * @module-tag starts-first
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test, vi } from 'vitest';
import { NOTICES_FILE } from '../../../node/cli/license-notices.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { makeDebianPackage } from '../../../packaging/debian-package.ts';
import { makeExecutable } from '../../../packaging/executable.ts';
import { debianRoot } from '../../cache.ts';
import { Network, serverAddress } from '../../chaos/network.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findConsul, hasTool } from '../../e2e/tools.ts';
import { PACKAGED_SCRIPTS, packagedRelease } from '../../packaged.ts';
import { SystemdMachine } from './systemd-machine.ts';
import { moveThereAndBack } from './systemd-move.ts';

const ROOT = join(import.meta.dirname, '../../..');
const NEXT_VERSION = manifest.version.replace(/\d+$/, (patch) => `${Number(patch) + 1}`);
const ARCH = process.arch === 'x64' ? 'amd64' : process.arch;

const folder = temporaryFolder();
afterAll(() => folder.remove());

const run = (program: string, ...args: readonly string[]) =>
  promisify(execFile)(program, args, { cwd: ROOT });

/** Machine numbers that follow the guide's three servers. */
const CLIENT = 4;
const GATEWAY = 5;
const address = (machine: number) => serverAddress(machine - 1);
/** Substitutes the test's addresses. */
const localize = (text: string) =>
  text
    .replaceAll(/\b10\.0\.0\.(\d)/g, (_, n: string) => address(Number(n)))
    .replaceAll('10.0.0.$n', address(0).replace(/0$/, '$n'));

const [init = '', toServers = '', verifyCommands = '', toOthers = ''] = documentedCommands(
  'operate/operations.md',
  'Day one',
).map(localize);
const [cron = '', rehearsal = ''] = documentedCommands('reference/snapshots.md').map(localize);
const [install = '', restarts = ''] = documentedCommands('operate/upgrading.md', 'Rolling upgrade').map(
  localize,
);
const [listMachines = ''] = documentedCommands('operate/rotation.md', 'Preparation').map(localize);
const [renew = ''] = documentedCommands('operate/rotation.md', 'Renewing certificates');
const [, backup = ''] = /^[\d*/ ]+ root (.*)$/m.exec(cron) ?? [];

/** The operator's steps. The test asserts every line of output. */
const STEPS = `
exec 3>&1 >/share/log 2>&1
set -ex
say() { echo "$*" >&3; }
for n in 1 2 3 ${CLIENT} ${GATEWAY}; do until ssh ${localize('root@10.0.0.$n')} true; do sleep 1; done; done
systemctl start proconsul proconsul-gateway
say "without a configuration: $(systemctl is-active proconsul proconsul-gateway | xargs)"

${init}
${toServers}
until (${verifyCommands}); do sleep 1; done
. /etc/proconsul/env
say "servers: $(proconsul operator raft list-peers | grep -c true)"

printf '%s\\n' 'GATEWAY_PROCESSES=2 # a comment' 'export GATEWAY_DNS_LISTEN=127.0.0.1:8653' >>/etc/proconsul/gateway/gateway.env
${toOthers}
# Both steps are safe to repeat.
${toServers}
${toOthers}
on() {
  machine=$1; shift
  ssh root@$machine CONSUL_HTTP_TOKEN=$(cat /etc/proconsul/management.token) proconsul "$@"
}
until on ${address(GATEWAY)} kv put kept yes; do sleep 1; done
say "gateway DNS: $(ssh ${address(GATEWAY)} grep -c :21CD /proc/net/tcp) listener"
until on ${address(CLIENT)} kv get kept; do sleep 1; done
on ${address(CLIENT)} services register -name=web -port=80
say "web runs on: $(on ${address(GATEWAY)} catalog nodes -service=web | grep -c ${address(CLIENT)}) client"

${backup.replaceAll('\\%', '%')}
(${rehearsal}) | tee /test-restore
say "test restore: $(grep -c kept /test-restore)"
proconsul kv delete kept
proconsul snapshot restore /var/backups/*.snap
say "restored: $(on ${address(GATEWAY)} kv get kept)"

${listMachines}
certificates() { for n in 1 2 3 ${CLIENT} ${GATEWAY}; do ssh ${localize('root@10.0.0.$n')} 'cat /etc/proconsul/*/*.pem | cksum'; done; }
certificates >/before
(${renew})
until ssh ${address(GATEWAY)} journalctl --unit=proconsul-gateway | grep 'certificates reloaded'; do sleep 1; done
say "new certificates on $(certificates | grep -cvxFf /before) machines"

ssh ${address(GATEWAY)} 'chown root: /etc/proconsul.d/gateway.env && chmod 600 /etc/proconsul.d/gateway.env'
cp /share/proconsul_*.deb .
apt install ./proconsul_*.deb
( ${install.replace('1 2 3', `1 2 3 ${CLIENT} ${GATEWAY}`)} ) | grep 'still runs' | sort -u >&3
${restarts}
ssh ${address(CLIENT)} systemctl restart proconsul
ssh ${address(GATEWAY)} systemctl restart proconsul-gateway
until on ${address(GATEWAY)} catalog datacenters; do sleep 1; done
say "upgraded: $(proconsul upgrade check)"
say "data preserved: $(on ${address(GATEWAY)} kv get kept)"

ssh ${address(1)} systemctl reload proconsul && say reloaded
say "data owner $(ssh ${address(1)} stat -c %U /var/lib/proconsul/raft), configuration owner $(stat -c '%U:%G %a' /etc/proconsul.d)"
state() { ssh $1 systemctl show --value -p SubState proconsul; }
ssh ${address(CLIENT)} systemctl kill --kill-who=main --signal=KILL proconsul
until [ "$(ssh ${address(CLIENT)} systemctl show --value -p NRestarts proconsul)" = 1 ]; do sleep 1; done
on ${address(2)} leave
while [ $(state ${address(2)}) = running ]; do sleep 1; done
say "after leave: $(state ${address(2)}), $(proconsul operator raft list-peers | grep -c true) servers"
ssh ${address(1)} dpkg --remove proconsul
say "removed: $(ssh ${address(1)} systemctl is-active proconsul), left: $(ssh ${address(1)} ls -d /etc/proconsul.d/agent.json /var/lib/proconsul/raft | xargs)"
`;

/** One cheap handshake per machine. */
const SSH_CONFIG = `
StrictHostKeyChecking accept-new
KexAlgorithms curve25519-sha256
Ciphers aes128-gcm@openssh.com
ControlMaster auto
ControlPath /run/ssh-%C
ControlPersist yes
`;

const UNIT = `
[Unit]
SuccessAction=poweroff
FailureAction=poweroff
[Service]
Type=oneshot
# For hangs alone.
TimeoutStartSec=10min
ExecStart=/bin/sh /share/steps
StandardOutput=file:/share/said
ExecStopPost=-/bin/sh /share/collect-errors
`;

const COLLECT_ERRORS = `
for n in 1 2 3 ${CLIENT} ${GATEWAY}; do
  ssh ${localize('root@10.0.0.$n')} journalctl --output=cat --unit='proconsul*' | grep -E 'ERROR|Failed' | tail -4 | sed "s/^/machine $n: /"
done >>/share/log 2>&1
`;

/** Writes a Debian package of the same code with a higher version number. */
async function packageNextVersion(destination: string): Promise<void> {
  const notices = join(await current(), NOTICES_FILE);
  const work = join(folder.path, 'next');
  cpSync(PACKAGED_SCRIPTS, work, { recursive: true });
  // The script has copies of the manifest.
  const [script, executable] = [join(work, 'single.cjs'), join(work, 'proconsul')];
  // The bundler may continue a string on the next line.
  const source = readFileSync(script, 'utf8').replaceAll(/(?<="[\d.]*)\\\n/g, '');
  writeFileSync(script, source.replaceAll(`"${manifest.version}",`, `"${NEXT_VERSION}",`));
  makeExecutable(work, process.arch, executable);
  vi.stubEnv('DPKG_DEB_COMPRESSOR_TYPE', 'none');
  makeDebianPackage({ version: NEXT_VERSION, arch: process.arch, executable, notices }, destination);
  vi.unstubAllEnvs();
}

async function extract(archive: string, name: string): Promise<string> {
  const directory = join(folder.path, name);
  mkdirSync(directory);
  await run('tar', '--extract', `--file=${archive}`, `--directory=${directory}`);
  return directory;
}

/**
 * Installs the package on a system that has only systemd, SSH and the package's declared dependencies, and in which
 * every account accepts the operator's SSH key.
 * @returns its root directory
 */
async function makeRoot(debian: string): Promise<string> {
  const { stdout: depends } = await run('dpkg-deb', '--field', debian, 'Depends');
  const include = `--include=systemd,openssh-server,${depends.replaceAll(/\(.*?\)|\s/g, '')}`;
  const root = await extract(await debianRoot('--variant=apt', '--dpkgopt=force-unsafe-io', include), 'root');
  cpSync(debian, join(root, 'tmp/proconsul.deb'));
  await run('chroot', root, 'dpkg', '--install', '/tmp/proconsul.deb');
  const ssh = join(root, 'root/.ssh');
  mkdirSync(ssh, { recursive: true });
  await run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', join(ssh, 'id_ed25519'));
  cpSync(join(ssh, 'id_ed25519.pub'), join(ssh, 'authorized_keys'));
  writeFileSync(join(ssh, 'config'), SSH_CONFIG);
  writeFileSync(join(root, 'etc/systemd/system/steps.service'), UNIT);
  return root;
}

const canInstall =
  process.platform === 'linux' &&
  process.getuid?.() === 0 &&
  hasTool('mmdebstrap') &&
  hasTool('systemd-nspawn') &&
  hasTool('ssh-keygen') &&
  canUseNamespaces();

const consul = canInstall ? findConsul() : undefined;
const debianName = (version: string) => `proconsul_${version}_${ARCH}.deb`;

function memoized<T>(make: () => Promise<T>): () => Promise<T> {
  let made: Promise<T> | undefined;
  return () => {
    made ??= make();
    return made;
  };
}

const current = memoized(packagedRelease);
/** Tests must not change it. */
const installedRoot = memoized(async () => makeRoot(join(await current(), debianName(manifest.version))));

test.skipIf(!canInstall)("the release's npm tarball contains both commands", async () => {
  const installed = join(
    await extract(join(await current(), `proconsul-${manifest.version}.tgz`), 'npm'),
    'package',
  );
  symlinkSync(join(ROOT, 'node_modules'), join(installed, 'node_modules'));
  const output = async (command: keyof typeof manifest.bin, argument: string) =>
    (await run(join(installed, manifest.bin[command]), argument)).stdout;
  expect(await output('proconsul', 'version')).toMatch(/^Consul v1\.16\..*\nBuild Date 20/);
  expect(await output('proconsul-gateway', '-h')).toMatch(/^Usage: proconsul-gateway -nodes=/);
  expect(readFileSync(join(installed, 'dist', NOTICES_FILE), 'utf8')).toMatch(/^preact /m);
  const { stdout } = await run(join(installed, manifest.bin.proconsul), 'version', '-licenses');
  expect(stdout).toMatch(/^preact /m);
});

test.skipIf(!canInstall)("Debian packages use xz, which Debian 11's dpkg reads", () => {
  // Compressing the real executable would take half a minute.
  const [small, debian] = [join(ROOT, 'LICENSE'), join(folder.path, 'small.deb')];
  makeDebianPackage({ version: manifest.version, arch: 'arm64', executable: small, notices: small }, debian);
  const members = readFileSync(debian, 'latin1').match(/(control|data)\.tar\.\w+/g);
  expect(members).toEqual(['control.tar.xz', 'data.tar.xz']);
});

test.skipIf(!canInstall)('the Debian package installs the license notices', async () => {
  const notices = readFileSync(join(await installedRoot(), 'usr/share/doc/proconsul', NOTICES_FILE), 'utf8');
  expect(notices.match(/^(Node\.js|ioredis|preact)(?= \d)/gm)).toEqual(['Node.js', 'ioredis', 'preact']);
});

test.skipIf(!canInstall)(
  'a cluster on clean Debian systems is installed, backed up, restored, renewed and upgraded',
  { timeout: 1_200_000 },
  async () => {
    const share = join(folder.path, 'share');
    mkdirSync(share);
    await packageNextVersion(share);
    const root = await installedRoot();
    writeFileSync(join(share, 'steps'), STEPS);
    writeFileSync(join(share, 'collect-errors'), COLLECT_ERRORS);

    using network = Network.create(GATEWAY);
    /** Boots a machine. Writes outside /share stay in memory. */
    const boot = (namespace: string, unit: string) =>
      run(
        'systemd-nspawn',
        '--quiet',
        '--register=no',
        '--keep-unit',
        '--volatile=overlay',
        `--machine=${namespace}`,
        `--network-namespace-path=/run/netns/${namespace}`,
        `--directory=${root}`,
        `--bind=${share}:/share`,
        '--boot',
        `systemd.unit=${unit}`,
      );
    for (let machine = 0; machine < GATEWAY; machine++)
      boot(network.namespaceOf(machine), 'multi-user.target').catch(() => undefined);
    await boot(network.hub, 'steps.service');
    expect(
      readFileSync(join(share, 'said'), 'utf8').replaceAll(NEXT_VERSION, 'the next release'),
      readFileSync(join(share, 'log'), 'utf8').slice(-5000),
    ).toMatchInlineSnapshot(`
      "without a configuration: inactive inactive
      servers: 3
      gateway DNS: 1 listener
      web runs on: 1 client
      test restore: 1
      restored: yes
      new certificates on 5 machines
      proconsul still runs the previous version. Restart one server at a time: systemctl restart proconsul
      proconsul-gateway still runs the previous version. Restart one server at a time: systemctl restart proconsul-gateway
      upgraded: All servers run the next release
      data preserved: yes
      reloaded
      data owner proconsul, configuration owner root:proconsul 750
      after leave: dead, 2 servers
      removed: inactive, left: /etc/proconsul.d/agent.json /var/lib/proconsul/raft
      "
    `);
  },
);

test.skipIf(consul === undefined)(
  'a machine moves from Consul and back with its flags and dependent units, despite a hang-up, kills and reboots',
  async () => {
    const root = join(folder.path, 'moving');
    await run('cp', '--archive', await installedRoot(), root);
    await using machine = new SystemdMachine(root);
    await moveThereAndBack(machine, consul);
  },
);
