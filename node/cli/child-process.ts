/** Runs the child commands of `lock` and `watch`, directly or through the user's shell. */

import { once } from 'node:events';
import { startError } from '../../shared/formats/go-errors.ts';
import { spawnGuarded, userShell } from '../agent/process-group.ts';
import type { CliIo } from '../cli-runtime/io.ts';

export interface ChildSpec {
  /** Program and arguments; never empty. Joined with spaces for the shell. */
  readonly words: readonly string[];
  readonly isShell: boolean;
  /** Added to this process's environment. */
  readonly env: Readonly<Record<string, string>>;
  /** The child's standard input. */
  readonly input: 'nothing' | 'inherited' | { readonly text: string };
  /** Receives the child's stdout and stderr. If omitted, the child inherits both. */
  readonly onOutput?: (chunk: Buffer) => void;
}

export interface Child {
  readonly pid: number;
  /**
   * Resolves on exit: undefined on success, else Go's message, such as `exit status 3` or `signal: killed`.
   */
  readonly ended: Promise<string | undefined>;
  /** Does nothing after the child has exited. */
  readonly signal: (name: NodeJS.Signals) => void;
}

/** @throws Error `exec: "x": executable file not found in $PATH`, `fork/exec x: permission denied` */
export async function startChild(spec: ChildSpec, io: CliIo): Promise<Child> {
  const { input, isShell, onOutput, words } = spec;
  const shell = isShell ? userShell(io.env) : undefined;
  const [program = '', ...args] = isShell ? [words.join(' ')] : words;
  const stdin = input === 'nothing' ? 'ignore' : input === 'inherited' ? 'inherit' : 'pipe';
  const output = onOutput === undefined ? 'inherit' : 'pipe';
  const child = spawnGuarded(program, args, {
    shell,
    env: { ...io.env, ...spec.env },
    stdio: [stdin, output, output],
  });
  const ended = new Promise<string | undefined>((resolve) => {
    child.once('close', (code, signal) => resolve(endText(code, signal)));
  });
  if (onOutput !== undefined) for (const stream of [child.stdout, child.stderr]) stream?.on('data', onOutput);
  await once(child, 'spawn').catch((error: unknown) => {
    throw new Error(startError(shell ?? program, error), { cause: error });
  });
  child.stdin?.end(typeof input === 'object' ? input.text : undefined);
  return { pid: child.pid ?? 0, ended, signal: (name) => void child.kill(name) };
}

const SIGNAL_WORDS: Readonly<Record<string, string>> = {
  SIGHUP: 'hangup',
  SIGINT: 'interrupt',
  SIGQUIT: 'quit',
  SIGABRT: 'aborted',
  SIGKILL: 'killed',
  SIGSEGV: 'segmentation fault',
  SIGPIPE: 'broken pipe',
  SIGTERM: 'terminated',
};

function endText(code: number | null, signal: NodeJS.Signals | null): string | undefined {
  if (signal !== null) return `signal: ${SIGNAL_WORDS[signal] ?? signal}`;
  return code === 0 ? undefined : `exit status ${code}`;
}
