/** A container that boots systemd and keeps its files across reboots. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { makeFolder } from '../../../node/agent/data-dir.ts';
import { eventually } from '../../../shared/testing/eventually.ts';

export class SystemdMachine implements AsyncDisposable {
  readonly #root: string;
  readonly #namespace: string | undefined;
  #container: LocalProcess | undefined;
  #initPid = 0;

  /**
   * @param root      a root file system, which the machine changes
   * @param namespace a network namespace. Without one, the machine shares this process's network, and runs no SSH server
   */
  constructor(root: string, namespace?: string) {
    this.#root = root;
    this.#namespace = namespace;
  }

  write(path: string, content: string | Uint8Array, mode = 0o644): void {
    makeFolder(dirname(join(this.#root, path)));
    writeFileSync(join(this.#root, path), content, { mode });
  }

  has(path: string): boolean {
    return existsSync(join(this.#root, path));
  }

  /** Resolves once systemd accepts commands. */
  async boot(): Promise<void> {
    this.#container = startProcess({
      name: 'machine',
      program: 'systemd-nspawn',
      args: [
        ...['--quiet', '--register=no', '--keep-unit', '--resolv-conf=off', `--directory=${this.#root}`],
        ...[`--machine=${basename(this.#root)}-${process.pid}`, '--boot'],
        this.#namespace === undefined
          ? 'systemd.mask=ssh.service'
          : `--network-namespace-path=/run/netns/${this.#namespace}`,
      ],
    });
    const { pid } = this.#container;
    await eventually(async () => {
      this.#initPid = Number(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'));
      const isInit = readFileSync(`/proc/${this.#initPid}/comm`, 'utf8') === 'systemd\n';
      return isInit && (await this.run('systemctl show --property=Version'));
    }, 'systemd');
  }

  /** A container that reboots exits, and leaves the next boot to its caller. */
  async reboot(): Promise<void> {
    this.start('systemctl reboot');
    await this.#container?.exited;
    await this.boot();
  }

  /** Starts a shell script as root, with the umask of a hardened host. */
  start(script: string, onOutput?: (text: string) => void): LocalProcess {
    const enter = [
      `--target=${this.#initPid}`,
      '--mount',
      '--net',
      '--pid',
      '--uts',
      '--ipc',
      '--cgroup',
      '--root',
      '--wd',
    ];
    const shell = ['/usr/bin/env', '-i', 'PATH=/usr/sbin:/usr/bin', 'sh', '-ec', `umask 077\n${script}`];
    return startProcess({
      name: 'shell',
      program: 'nsenter',
      args: [...enter, ...shell],
      ...(onOutput && { onOutput }),
    });
  }

  /** @returns the output @throws Error unless the script exits with `status` */
  async run(script: string, status = 0): Promise<string> {
    const shell = this.start(script);
    const { code } = await shell.exited;
    if (code !== status) throw new Error(`${script}\nexited with ${code}:\n${shell.output()}`);
    return shell.output().trim();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (!this.#container?.isRunning()) return;
    // The other processes of a PID namespace end with its first.
    if (this.#initPid > 0) process.kill(this.#initPid, 'SIGKILL');
    else this.#container.kill('SIGKILL');
    await this.#container.exited;
  }
}
