/** Starts, monitors and stops a child process of a local cluster, and captures its output. */

import { type ChildProcess, spawn } from 'node:child_process';
import { UNHANDLED_REJECTION } from '../shared/node/unhandled-rejections.ts';

/** Characters of output retained for failure reports. */
const MAX_OUTPUT_LENGTH = 64 * 1024;
const PARENT_POLL_MS = 200;
/** The Node option that overrides a program's handler. */
export const EXIT_ON_REJECTION = '--unhandled-rejections=strict';

/** The first unhandled rejection of each child, by name. Unless a test takes them, they fail this process. */
const rejections = new Map<string, string>();
process.on('exit', () => {
  for (const line of takeUnhandledRejections()) {
    process.stderr.write(`${line}\n`);
    process.exitCode = 1;
  }
});

export function takeUnhandledRejections(): string[] {
  const lines = [...rejections].map(([name, line]) => `${name}: ${line}`);
  rejections.clear();
  return lines;
}

export interface LocalProcess {
  readonly name: string;
  readonly pid: number;
  /** The tail of stdout and stderr. */
  output(): string;
  /** Resolves with the exit status, once `output` is complete. */
  readonly exited: Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }>;
  isRunning(): boolean;
  kill(signal: NodeJS.Signals): void;
  /** Sends `signal`, then SIGKILL if the process is still running after `graceMs`. */
  stop(signal?: NodeJS.Signals, graceMs?: number): Promise<void>;
}

export interface ProcessOptions {
  readonly name: string;
  /** Defaults to the Node executable. */
  readonly program?: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** A command prefix that execs the program, such as `ip netns exec NAME`. */
  readonly wrapper?: readonly string[];
  /** Called with each chunk of output. */
  readonly onOutput?: (text: string) => void;
}

/** Calls `stop` on interrupt, termination or terminal hangup, and when the npm script that runs this process ends. */
export function whenInterrupted(stop: () => void): void {
  // Signals can arrive twice, because npm forwards those that the terminal already sent.
  for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM'] as const) process.on(signal, stop);
  // Writes fail after the terminal has closed.
  process.stdout.on('error', () => undefined);
  if (process.env.npm_lifecycle_event === undefined) return;
  // npm forwards SIGTERM only to the script's shell, and dash exits without passing it on.
  const parent = process.ppid;
  const poll = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(poll);
    stop();
  }, PARENT_POLL_MS).unref();
}

/** @throws Error when the process cannot be started */
export function startProcess(options: ProcessOptions): LocalProcess {
  const own = options.program ?? process.execPath;
  const [program = own, ...args] = [...(options.wrapper ?? []), own, ...withSharedConfig(options.args)];
  const child: ChildProcess = spawn(program, args, {
    stdio: ['ignore', 'pipe', 'pipe'],
    // More gateway processes do not help when agents and clients share the same cores.
    env: {
      GATEWAY_PROCESSES: '1',
      GATEWAY_TOKEN: process.env.PROCONSUL_GATEWAY_TOKEN,
      ...withoutConsulVariables(process.env),
      // Its log reveals a rejection more reliably than its exit: gateway workers are replaced.
      NODE_OPTIONS: process.env.NODE_OPTIONS?.replaceAll(EXIT_ON_REJECTION, ''),
      ...options.env,
    },
  });
  const { pid } = child;
  if (pid === undefined) throw new Error(`${options.name} could not be started`);
  let tail = '';
  const capture = (chunk: Buffer) => {
    const text = chunk.toString();
    const recent = tail.slice(1 - UNHANDLED_REJECTION.length) + text;
    const at = recent.indexOf(UNHANDLED_REJECTION);
    if (at >= 0 && !rejections.has(options.name))
      rejections.set(options.name, recent.slice(at).replace(/\n.*/s, ''));
    tail = (tail + text).slice(-MAX_OUTPUT_LENGTH);
    options.onOutput?.(text);
  };
  child.stdout?.on('data', capture);
  child.stderr?.on('data', capture);
  const exited = new Promise<{ code: number | null; signal: NodeJS.Signals | null }>((resolve) => {
    // `exit` can precede the last output, which the next I/O poll reads. `close` would also wait for descendants.
    child.once('exit', (code, signal) => setImmediate(() => setImmediate(resolve, { code, signal })));
  });
  const isRunning = () => child.exitCode === null && child.signalCode === null;
  return {
    name: options.name,
    pid,
    output: () => tail,
    exited,
    isRunning,
    kill: (signal) => void child.kill(signal),
    async stop(signal = 'SIGTERM', graceMs = 10_000) {
      if (!isRunning()) return;
      child.kill(signal);
      const limit = setTimeout(() => child.kill('SIGKILL'), graceMs);
      await exited;
      clearTimeout(limit);
    },
  };
}

/** Adds the configuration file named by PROCONSUL_AGENT_CONFIG to an agent's arguments. */
function withSharedConfig(args: readonly string[]): readonly string[] {
  const file = process.env.PROCONSUL_AGENT_CONFIG;
  const [program = '', command = '', ...flags] = args;
  return file === undefined || command !== 'agent'
    ? args
    : [program, command, `-config-file=${file}`, ...flags];
}

/** Removes inherited variables that could point the children at another cluster. */
function withoutConsulVariables(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([key]) => !/^(?:CONSUL|GATEWAY)_/.test(key)));
}
