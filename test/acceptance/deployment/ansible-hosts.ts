/**
 * Debian hosts with only systemd, SSH, sudo, Python and `ip`, and a control node that runs the playbook against them.
 * The control node reaches only their SSH port, and their homes are mounted `noexec`.
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { debianRoot } from '../../cache.ts';
import { HUB_ADDRESS, Network } from '../../chaos/network.ts';
import { SystemdMachine } from './systemd-machine.ts';

export const PLAYBOOK_FOLDER = join(import.meta.dirname, '../../../packaging/ansible');
/** Refuses connections at once. */
export const CLOSED_SSH_PORT = 2222;

const run = promisify(execFile);

/** The hosts reach no mirror, so the library that they lack is in a local repository. */
const SETUP = `set -e
useradd --create-home deploy
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
echo 'Defaults !fqdn' >>/etc/sudoers.d/deploy
echo 'AuthorizedKeysFile /etc/ssh/key.pub' >>/etc/ssh/sshd_config
chmod 644 /etc/ssh/key.pub
cd /srv
for file in *.deb; do
  dpkg-deb --field $file
  printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' $file $(stat -c %s $file) "$(sha256sum $file)"
done >Packages
echo 'deb [trusted=yes] file:/srv ./' >/etc/apt/sources.list`;

export class AnsibleHosts implements AsyncDisposable {
  /** In the order of `serverAddress`. */
  readonly machines: SystemdMachine[] = [];
  readonly #network: Network;
  readonly #folder: string;
  readonly #programs: string;
  readonly #count: number;

  /** @param programs the directory with Ansible's commands */
  constructor(folder: string, programs: string, count: number) {
    this.#folder = folder;
    this.#programs = programs;
    this.#count = count;
    this.#network = Network.create(count);
  }

  async boot(): Promise<void> {
    const archive = await debianRoot(
      '--variant=apt',
      '--dpkgopt=force-unsafe-io',
      '--include=systemd,openssh-server,sudo,python3,python3-apt,iproute2',
      '--customize-hook=cd "$1/srv" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download libatomic1',
    );
    const key = join(this.#folder, 'key');
    await run('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
    for (let i = 0; i < this.#count; i++) {
      const root = join(this.#folder, `host${i + 1}`);
      mkdirSync(root);
      await run('tar', ['--extract', `--file=${archive}`, `--directory=${root}`]);
      cpSync(`${key}.pub`, join(root, 'etc/ssh/key.pub'));
      await run('chroot', [root, 'sh', '-c', SETUP]);
      const machine = new SystemdMachine(root, this.#network.namespaceOf(i));
      this.machines.push(machine);
      machine.write('etc/hostname', `host${i + 1}\n`);
      machine.write('etc/hosts', `127.0.0.1 localhost host${i + 1}\n`);
      await machine.boot();
      await eventually(() =>
        machine.run('systemctl is-active ssh && systemctl is-active systemd-user-sessions'),
      );
      await machine.run('mount --bind /home /home && mount -o remount,bind,noexec /home');
      this.drop(i, `ip saddr ${HUB_ADDRESS} tcp dport != { 22, ${CLOSED_SSH_PORT} }`);
    }
  }

  /** Drops a host's incoming packets that match an nftables expression. @returns the repair */
  drop(host: number, match: string, verdict?: string): () => void {
    return this.#network.drop(host, 'input', match, verdict);
  }

  /** Runs a program with the control node's files and a host's network. */
  async runAt(host: number, ...command: string[]): Promise<string> {
    return (await run('ip', ['netns', 'exec', this.#network.namespaceOf(host), ...command])).stdout;
  }

  startPlaybook(inventory: object, flags: readonly string[], onOutput: (text: string) => void) {
    const file = join(this.#folder, 'inventory.json');
    writeFileSync(file, JSON.stringify(inventory));
    return startProcess({
      name: 'ansible-playbook',
      program: join(this.#programs, 'ansible-playbook'),
      args: ['-i', file, join(PLAYBOOK_FOLDER, 'site.yml'), ...flags],
      wrapper: ['ip', 'netns', 'exec', this.#network.hub],
      env: {
        LC_ALL: 'C.UTF-8',
        ANSIBLE_HOME: join(this.#folder, 'ansible'),
        ANSIBLE_NOCOLOR: '1',
        ANSIBLE_PIPELINING: '1',
        ANSIBLE_PYTHON_INTERPRETER: '/usr/bin/python3',
        ANSIBLE_REMOTE_USER: 'deploy',
        ANSIBLE_PRIVATE_KEY_FILE: join(this.#folder, 'key'),
        ANSIBLE_TIMEOUT: '120',
        ANSIBLE_SSH_CONTROL_PATH_DIR: this.#folder,
        ANSIBLE_SSH_ARGS: `-F none -c aes128-gcm@openssh.com -o ControlMaster=auto -o ControlPersist=1h -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=${this.#folder}/known_hosts`,
      },
      onOutput,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const machine of this.machines) await machine[Symbol.asyncDispose]();
    this.#network[Symbol.dispose]();
  }
}
