/**
 * An administration machine and ten hosts, 10.0.0.1 to 10.0.0.5 and 10.0.1.1 to 10.0.1.5, for commands from the manual.
 * Each host has its own network namespace and files. Scripts stand in for ssh, scp and the package's systemd units.
 */

import { execFile, execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { Network, serverAddress } from '../../chaos/network.ts';
import { doctorRule } from '../../doctor-rule/processes.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { fakeClockEnv, setFakeClock } from '../../e2e/fake-clock.ts';
import type { ReleaseBuild } from '../../releases.ts';
import { TUNING_VARIABLES } from '../../tuning.ts';

/** Where `.ci/run` installs `jq`. */
const CI_PROGRAMS = join(import.meta.dirname, '../../../.cache/conda/programs/bin');
const CURRENT_BUILD = { agent: AGENT_PROGRAM, gateway: GATEWAY_PROGRAM };
const HOSTS_PER_SITE = 5;
const HOSTS = 2 * HOSTS_PER_SITE;

interface MachinesOptions {
  /** Each machine then needs `setClock` before it runs Proconsul. */
  readonly hasFakeClocks?: boolean;
  /** Gives each host its own name, and shields it from other tests' load with a RAM disk. */
  readonly isDedicated?: boolean;
  /** How long `systemctl reboot` keeps a host's service down. It returns after that time. */
  readonly rebootS?: number;
  /** The release that all machines have until `installCurrentBuild`. */
  readonly release?: ReleaseBuild;
}

export class Machines implements Disposable {
  readonly #folder = temporaryFolder();
  readonly #network = Network.create(HOSTS);
  /** Stands for `/`. Each host mounts its own directory here. */
  readonly #root = join(this.#folder.path, 'root');
  readonly #prelude: string;
  readonly #isDedicated: boolean;
  readonly #options: MachinesOptions;

  constructor(options: MachinesOptions = {}) {
    const { hasFakeClocks = false, isDedicated = false, release = CURRENT_BUILD } = options;
    this.#options = options;
    this.#isDedicated = isDedicated;
    const { path } = this.#folder;
    // Each run has its own mount namespace. The real programs are hidden there, because PATH leads to them once the scripts are deleted.
    this.#prelude = ['ssh', 'scp', 'systemctl']
      .map((name) => `if real=$(command -pv ${name}); then mount --bind ${path}/bin/${name} $real; fi\n`)
      .join('');
    // libfaketime leaves shared memory behind when a process is killed.
    if (hasFakeClocks) this.#prelude += 'mount -t tmpfs tmpfs /dev/shm\n';
    if (isDedicated) execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', path]);
    for (const name of ['root/etc', 'bin']) mkdirSync(join(path, name), { recursive: true });
    for (let i = 0; i < HOSTS; i++)
      for (const name of ['etc/proconsul.d', 'var/log'])
        mkdirSync(join(path, serverAddress(i), name), { recursive: true });
    this.#install(release);
  }

  /** Running processes are not affected. */
  installCurrentBuild(): void {
    this.#install(CURRENT_BUILD);
  }

  /** Substitutes the test's addresses and directories. */
  localize(text: string): string {
    return text
      .replaceAll(/\b10\.0\.([01])\.(\d|\$n)/g, (_, site: string, host: string) =>
        serverAddress(0).replace(/\d+$/, () =>
          host === '$n'
            ? `$((n + ${Number(site) * HOSTS_PER_SITE}))`
            : String(Number(host) + Number(site) * HOSTS_PER_SITE),
        ),
      )
      .replaceAll('systemctl reboot', 'simulate-reboot')
      .replaceAll('/proc/sys/kernel/random/boot_id', `${this.#root}/pid`)
      .replaceAll(/\/(?:etc|var\/lib|var\/log)\/proconsul/g, (path) => this.#root + path);
  }

  /** Runs commands on the administration machine. @throws Error with their output if one fails */
  run(commands: string): Promise<string> {
    const { promise, resolve, reject } = Promise.withResolvers<string>();
    const args = ['netns', 'exec', this.#network.hub, 'sh', '-ec', this.#prelude + this.localize(commands)];
    const env = { PATH: `${this.#folder.path}/bin:${process.env.PATH}:${CI_PROGRAMS}`, ...TUNING_VARIABLES };
    execFile('ip', args, { cwd: this.#root, env }, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`${commands}\n${stdout}${stderr}`)),
    );
    return promise;
  }

  /** Subjects a client's request to the doctor rule. It must reject on an error or a wrong answer. */
  asClient<T>(client: string, request: Promise<T>): Promise<T> {
    const runDoctor = () => this.run('. /etc/proconsul/env; proconsul doctor 2>&1 || true').catch(String);
    return doctorRule.observe(client, runDoctor, request);
  }

  /** @param host undefined for the administration machine */
  setClock(host: string | undefined, daysAhead: number): void {
    setFakeClock(join(this.#folder.path, this.localize(host ?? 'root'), 'clock'), daysAhead);
  }

  [Symbol.dispose](): void {
    this.#network[Symbol.dispose]();
    if (this.#isDedicated) execFileSync('umount', ['--lazy', this.#folder.path]);
    this.#folder.remove();
  }

  #install(build: typeof CURRENT_BUILD): void {
    for (const [name, script] of Object.entries(this.#programs(build)))
      writeFileSync(join(this.#folder.path, 'bin', name), `#!/bin/sh\nset -e\n${script}\n`, { mode: 0o755 });
  }

  #programs({ agent, gateway }: typeof CURRENT_BUILD): Record<string, string> {
    const { hasFakeClocks = false, rebootS = 0 } = this.#options;
    const [root, hosts] = [this.#root, this.#folder.path];
    const variables = Object.entries(hasFakeClocks ? fakeClockEnv(`${root}/clock`) : {});
    const node = ['env', ...variables.map((each) => each.join('=')), process.execPath].join(' ');
    const shell = this.#isDedicated
      ? `unshare --uts sh -c 'hostname $0 && exec sh "$@"' host\${host##*.}`
      : 'sh';
    return {
      proconsul: `exec ${node} ${agent} "$@"`,
      // The package's user does not exist here.
      chown: ':',
      // `ip netns exec` also creates a mount namespace.
      ssh: `host=\${1#root@}; shift
        exec ip netns exec ${this.#network.hub}-s$((\${host##*.} - 1)) ${shell} -c "mount --bind ${hosts}/$host ${root} && cd / && $*"`,
      scp: `for target; do :; done
        host=\${target%%:*}
        for each; do shift; case $each in "$target") ;; *) set -- "$@" "$each" ;; esac; done
        cp "$@" "${hosts}/\${host#root@}\${target#*:${root}}"`,
      'simulate-reboot': `systemctl stop; sleep ${rebootS}; systemctl start $(cat ${root}/unit)`,
      // The PID of a stopped service may have been reused outside this host.
      systemctl: `for unit; do :; done
        signal() { pid=$(cat ${root}/pid); [ "/proc/$pid/ns/net" -ef /proc/self/ns/net ]; kill -s $1 "$pid"; }
        case $1 in
          reload | try-reload-or-restart) signal HUP ;;
          stop) signal TERM; flock ${root}/running true ;;
          restart) systemctl stop; systemctl start $unit ;;
          start | enable)
            echo $unit >${root}/unit
            if [ $unit = proconsul ]
            then set -- ${agent} agent -config-dir=${root}/etc/proconsul.d -data-dir=${root}/var/lib/proconsul
            else set -- ${gateway} -config-file=${root}/etc/proconsul.d/gateway.env -processes=1 -state-dir=${root}/state
            fi
            flock -F ${root}/running ${node} "$@" >>${root}/var/log/proconsul 2>&1 </dev/null &
            echo $! >${root}/pid ;;
          *) exit 1 ;;
        esac`,
    };
  }
}
