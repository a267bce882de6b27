/**
 * Installs the output of `npm run package` on minimal Debian systems and operates it as docs/operations.md
 * describes.
 */

import { execFile, spawn } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from 'vitest';
import { freePorts } from '../../launch/pool.ts';
import manifest from '../../package.json' with { type: 'json' };
import { eventually } from '../../shared/testing/eventually.ts';
import { Network, serverAddress } from '../chaos/network.ts';
import { temporaryFolder } from './agent-process.ts';
import { documentedCommands } from './documented-commands.ts';
import { canUseNamespaces, DEBIAN_MIRRORS, hasTool } from './tools.ts';

const ROOT = join(import.meta.dirname, '../..');
const PACKAGES = join(ROOT, 'dist/packages');
const NEXT_VERSION = manifest.version.replace(/\d+$/, (patch) => `${Number(patch) + 1}`);
const ARCH = process.arch === 'x64' ? 'amd64' : process.arch;
/** Compression takes half a minute per package, so only the package that is installed first has it. */
const UNCOMPRESSED = 'DPKG_DEB_COMPRESSOR_TYPE=none';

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

const [init = '', toServers = '', verifyCommands = ''] = documentedCommands('operations.md', 'Day one').map(
  localize,
);
const [cron = '', rehearsal = ''] = documentedCommands('backups.md').map(localize);
const [install = '', restarts = ''] = documentedCommands('upgrading.md', 'Rolling upgrade').map(localize);
const [, backup = ''] = /^[\d*/ ]+ root (.*)$/m.exec(cron) ?? [];
const forClient = (text: string) => text.replace('1 2 3', `${CLIENT}`).replaceAll('server$n', 'client');
const forGateway = (text: string) =>
  text
    .replace('1 2 3', `${GATEWAY}`)
    .replaceAll('server$n', 'gateway')
    .replace('agent.json', 'gateway.env')
    .replace('--now proconsul', '--now proconsul-gateway');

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
${forClient(toServers)}
until (${verifyCommands}); do sleep 1; done
. /etc/proconsul/env
say "servers: $(proconsul operator raft list-peers | grep -c true)"

printf '%s\\n' 'GATEWAY_PROCESSES=2 # a comment' 'export GATEWAY_DNS_LISTEN=127.0.0.1:8653' >>/etc/proconsul/gateway/gateway.env
${forGateway(toServers)}
on() {
  machine=$1; shift
  ssh root@$machine CONSUL_HTTP_TOKEN=$(cat /etc/proconsul/management.token) proconsul "$@"
}
until on ${address(GATEWAY)} kv put kept yes; do sleep 1; done
say "gateway DNS: $(ssh ${address(GATEWAY)} grep -c :21CD /proc/net/tcp) listener"
on ${address(CLIENT)} services register -name=web -port=80
say "web runs on: $(on ${address(GATEWAY)} catalog nodes -service=web | grep -c ${address(CLIENT)}) client"

${backup.replaceAll('\\%', '%')}
(${rehearsal}) | tee /test-restore
say "test restore: $(grep -c kept /test-restore)"
proconsul kv delete kept
proconsul snapshot restore /var/backups/*.snap
say "restored: $(on ${address(GATEWAY)} kv get kept)"

ssh ${address(GATEWAY)} 'chown root: /etc/proconsul.d/gateway.env && chmod 600 /etc/proconsul.d/gateway.env'
cp /share/proconsul_*.deb .
apt install ./proconsul_*.deb
( ${install} ${forClient(install)} ${forGateway(install)} ) | grep 'still runs' | sort -u >&3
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
say "from npm: $(/opt/bin/proconsul version | cut -c -13 | head -n 2 | xargs), $(/opt/bin/proconsul-gateway -h | head -n 1)"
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
`;

/**
 * Builds the same code with a higher version number.
 * @returns the directory with its packages
 */
async function makeNextRelease(): Promise<string> {
  const next = join(folder.path, 'next');
  const isSource = (path: string) => !/\/(\.git|\.cache|dist|node_modules)$/.test(path);
  cpSync(ROOT, next, { recursive: true, filter: isSource });
  symlinkSync(join(ROOT, 'node_modules'), join(next, 'node_modules'));
  writeFileSync(join(next, 'package.json'), JSON.stringify({ ...manifest, version: NEXT_VERSION }));
  await run('env', UNCOMPRESSED, 'npm', `--prefix=${next}`, 'run', 'package', process.arch);
  return join(next, 'dist/packages');
}

/** Builds a root filesystem in which every account accepts the operator's SSH key. */
async function makeRoot(root: string, debian: string): Promise<void> {
  await run(
    'mmdebstrap',
    '--quiet',
    '--variant=apt',
    '--dpkgopt=force-unsafe-io',
    '--hook-dir=/usr/share/mmdebstrap/hooks/file-mirror-automount',
    `--include=systemd,openssh-server,${debian}`,
    'bookworm',
    root,
    ...DEBIAN_MIRRORS,
  );
  const ssh = join(root, 'root/.ssh');
  mkdirSync(ssh, { recursive: true });
  await run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', join(ssh, 'id_ed25519'));
  cpSync(join(ssh, 'id_ed25519.pub'), join(ssh, 'authorized_keys'));
  writeFileSync(join(ssh, 'config'), 'StrictHostKeyChecking accept-new\n');
  writeFileSync(join(root, 'etc/systemd/system/steps.service'), UNIT);
}

const canInstall =
  process.platform === 'linux' &&
  process.getuid?.() === 0 &&
  hasTool('mmdebstrap') &&
  hasTool('systemd-nspawn') &&
  hasTool('ssh-keygen') &&
  canUseNamespaces();

test.skipIf(!canInstall)(
  'a cluster on clean Debian systems is installed, backed up, restored and upgraded',
  { timeout: 1_200_000 },
  async () => {
    const root = join(folder.path, 'root');
    const share = join(folder.path, 'share');
    mkdirSync(share);
    const name = (version: string) => `proconsul_${version}_${ARCH}.deb`;
    cpSync(join(await makeNextRelease(), name(NEXT_VERSION)), join(share, name(NEXT_VERSION)));
    await run(process.execPath, 'packaging/main.ts', process.arch);
    // Debian 11's dpkg reads only gzip and xz.
    const members = readFileSync(join(PACKAGES, name(manifest.version)), 'latin1').match(
      /(control|data)\.tar\.\w+/g,
    );
    expect(members).toEqual(['control.tar.xz', 'data.tar.xz']);
    await makeRoot(root, join(PACKAGES, name(manifest.version)));
    const fromNpm = ['--global', '--silent', `--prefix=${root}/opt`];
    await run('npm', 'install', ...fromNpm, join(PACKAGES, `proconsul-${manifest.version}.tgz`));
    cpSync(process.execPath, join(root, 'usr/bin/node'));
    writeFileSync(join(share, 'steps'), STEPS);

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
      proconsul still runs the previous version. Restart one server at a time: systemctl restart proconsul
      proconsul-gateway still runs the previous version. Restart one server at a time: systemctl restart proconsul-gateway
      upgraded: All servers run the next release
      data preserved: yes
      reloaded
      data owner proconsul, configuration owner root:proconsul 750
      after leave: dead, 2 servers
      removed: inactive, left: /etc/proconsul.d/agent.json /var/lib/proconsul/raft
      from npm: Consul v1.16. Build Date 20, Usage: proconsul-gateway -nodes=http://HOST:PORT[,…] [options]
      "
    `);
  },
);

const canEmulate = process.platform === 'linux' && hasTool('mmdebstrap') && hasTool('qemu-aarch64');

test.skipIf(!canEmulate)('the arm64 executable serves requests', async () => {
  const libraries = join(folder.path, 'arm64');
  await run('env', UNCOMPRESSED, process.execPath, 'packaging/main.ts', 'arm64');
  const include = '--include=libstdc++6,libatomic1';
  await run(
    'mmdebstrap',
    '--quiet',
    '--architectures=arm64',
    '--variant=extract',
    include,
    'bookworm',
    libraries,
    ...DEBIAN_MIRRORS,
  );
  const { http, server, serfLan } = (await freePorts(1))(0);
  const program = join(PACKAGES, 'proconsul-linux-arm64');
  const ports = [`-http-port=${http}`, `-server-port=${server}`, `-serf-lan-port=${serfLan}`];
  const flags = ['-dev', '-bind=127.0.0.1', '-dns-port=-1', '-grpc-port=-1', '-serf-wan-port=-1', ...ports];
  const agent = spawn('qemu-aarch64', ['-L', libraries, program, 'agent', ...flags], { stdio: 'ignore' });
  try {
    const key = `http://127.0.0.1:${http}/v1/kv/made-on`;
    await eventually(async () => (await fetch(key, { method: 'PUT', body: 'Arm' })).ok, 'a write');
    expect(await (await fetch(`${key}?raw`)).text()).toBe('Arm');
  } finally {
    agent.kill('SIGKILL');
  }
});
