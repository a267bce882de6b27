/** The standard streams, environment and signals of a command-line program. */

import type { Clock } from '../../shared/env.ts';

/** A command's access to its environment. */
export interface CliIo {
  /** Writes text or raw bytes to standard output without adding a newline. */
  readonly out: (text: string | Uint8Array) => void;
  /** Resolves when standard output has taken everything, so that long output does not pile up in memory. */
  readonly flush?: () => Promise<void>;
  /** Writes text to standard error without adding a newline. */
  readonly err: (text: string) => void;
  /** Whether standard output is a TTY. */
  readonly isOutTerminal?: boolean;
  /** Whether standard error is a TTY. */
  readonly isErrTerminal?: boolean;
  /** Reads standard input to the end, or until it has more than `maxBytes`. */
  readonly readStdin: (maxBytes?: number) => Promise<Uint8Array>;
  /** Reads one line of standard input, or '' at its end. */
  readonly readLine?: () => Promise<string>;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  /**
   * Aborted by SIGINT, SIGTERM or SIGHUP, with the signal name as the reason. Only long-running commands observe it;
   * a signal terminates the others immediately.
   */
  readonly interrupted: AbortSignal;
}
