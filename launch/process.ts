/** One child process of a local pool: started with its output kept, watched, and stopped for good. */

import { type ChildProcess, spawn } from 'node:child_process';

/** Bytes of output kept to explain a failure. */
const KEPT_OUTPUT = 64 * 1024;

export interface LocalProcess {
  readonly name: string;
  readonly pid: number;
  /** The newest part of standard output and error. */
  output(): string;
  /** Resolves with how it ended; the same promise each time. */
  readonly exited: Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }>;
  isRunning(): boolean;
  kill(signal: NodeJS.Signals): void;
  /** Asks with `signal`, waits for at most `graceMs`, then kills. */
  stop(signal?: NodeJS.Signals, graceMs?: number): Promise<void>;
}

export interface ProcessOptions {
  readonly name: string;
  /** Another one than the Node executable. */
  readonly program?: string;
  /** Arguments after the program. */
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** A program and its arguments that replaces itself by the Node executable, such as `ip netns exec NAME`. */
  readonly wrapper?: readonly string[];
  /** Receives each piece of output as it comes. */
  readonly onOutput?: (text: string) => void;
}

/** Has the children stopped when the user, or the terminal with its end, stops this program. */
export function whenInterrupted(stop: () => void): void {
  // More than once: npm passes on what the terminal has sent already.
  for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM'] as const) process.on(signal, stop);
  // A terminal that is gone takes no text.
  process.stdout.on('error', () => undefined);
}

/** @throws Error when the process cannot be started */
export function startProcess(options: ProcessOptions): LocalProcess {
  const own = options.program ?? process.execPath;
  const [program = own, ...args] = [...(options.wrapper ?? []), own, ...withSharedConfig(options.args)];
  const child: ChildProcess = spawn(program, args, {
    stdio: ['ignore', 'pipe', 'pipe'],
    // A gateway that shares its cores with the agents and their clients is no faster for taking all of them.
    env: {
      GATEWAY_PROCESSES: '1',
      GATEWAY_TOKEN: process.env.PROCONSUL_GATEWAY_TOKEN,
      ...withoutConsulVariables(process.env),
      ...options.env,
    },
  });
  const { pid } = child;
  if (pid === undefined) throw new Error(`${options.name} could not be started`);
  let kept = '';
  const keep = (chunk: Buffer) => {
    const text = chunk.toString();
    kept = (kept + text).slice(-KEPT_OUTPUT);
    options.onOutput?.(text);
  };
  child.stdout?.on('data', keep);
  child.stderr?.on('data', keep);
  const exited = new Promise<{ code: number | null; signal: NodeJS.Signals | null }>((resolve) => {
    child.once('exit', (code, signal) => resolve({ code, signal }));
  });
  const isRunning = () => child.exitCode === null && child.signalCode === null;
  return {
    name: options.name,
    pid,
    output: () => kept,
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

/** Agents get the configuration file that PROCONSUL_AGENT_CONFIG names besides their own settings. */
function withSharedConfig(args: readonly string[]): readonly string[] {
  const file = process.env.PROCONSUL_AGENT_CONFIG;
  const [program = '', command = '', ...flags] = args;
  return file === undefined || command !== 'agent'
    ? args
    : [program, command, `-config-file=${file}`, ...flags];
}

/** Variables that would steer the children elsewhere. */
function withoutConsulVariables(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(env).filter(([key]) => !/^(?:CONSUL|GATEWAY)_/.test(key)));
}
