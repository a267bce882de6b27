/** An agent or gateway that cannot outlive its parent, and does not keep it alive. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

/** The paths hold both for this file and for its bundle, `dist/testing.js`. An agent needs time to end its script checks. */
const PROGRAMS = {
  agent: { path: '../dist/node/main.js', graceMs: 1000 },
  gateway: { path: '../dist/gateway/server.js', graceMs: 0 },
};
const MAX_OUTPUT_LENGTH = 64 * 1024;
export const POLL_MS = 5;
const KILL_AFTER_MS = 5000;

/** Runs in the child before its program. The operating system closes the pipe even if the parent gets SIGKILL. */
const preload = (graceMs: number): string => `
  if (process.getBuiltinModule('node:worker_threads').isMainThread) {
    process.getBuiltinModule('node:module').enableCompileCache();
    process.stdin.resume().on('close', () => {
      setTimeout(() => process.exit(), ${graceMs});
      if (!process.emit('SIGTERM', 'SIGTERM')) process.exit();
    }).unref();
  }`;

export class TetheredProcess {
  /** The most recent standard output and error. */
  output = '';
  readonly #name: string;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<void>;
  #hasExited = false;

  constructor(
    name: keyof typeof PROGRAMS,
    args: readonly string[],
    env: Readonly<Record<string, string>> = {},
  ) {
    const { path, graceMs } = PROGRAMS[name];
    // The application's own settings must not point a test server at real systems.
    const inherited = Object.entries(process.env).filter(([key]) => !/^(?:CONSUL|GATEWAY|OTEL)_/.test(key));
    const child = spawn(
      process.execPath,
      [
        `--import=data:text/javascript,${encodeURIComponent(preload(graceMs))}`,
        fileURLToPath(new URL(path, import.meta.url)),
        ...args,
      ],
      { env: { ...Object.fromEntries(inherited), ...env }, windowsHide: true },
    );
    const append = (text: unknown) => {
      this.output = (this.output + String(text)).slice(-MAX_OUTPUT_LENGTH);
    };
    child.on('error', append).unref();
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', append);
    for (const stream of child.stdio) if (stream instanceof Socket) stream.unref();
    this.#name = name;
    this.#child = child;
    this.#closed = new Promise((resolve) => {
      child.once('close', () => {
        this.#hasExited = true;
        resolve();
      });
    });
  }

  /** Polls until `probe` returns a truthy value. @throws Error with the output if the process exits or the signal aborts */
  async until<T>(probe: () => T | undefined | Promise<T>, signal: AbortSignal): Promise<T> {
    let cause: unknown;
    while (!this.#hasExited && !signal.aborted) {
      try {
        const value = await probe();
        if (value) return value;
      } catch (error) {
        cause = error;
      }
      await delay(POLL_MS);
    }
    throw new Error(
      `the ${this.#name} ${this.#hasExited ? 'exited' : 'did not start in time'}:\n${this.output}`,
      { cause },
    );
  }

  async stop(): Promise<void> {
    // The timer also keeps this process alive until the child has exited.
    const timer = setInterval(() => this.#child.kill('SIGKILL'), KILL_AFTER_MS);
    this.#child.stdin.destroy();
    await this.#closed;
    clearInterval(timer);
  }
}
