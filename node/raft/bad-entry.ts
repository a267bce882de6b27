/** The errors for a log entry that cannot be read, decoded or applied, and the command that they advise. */

import { dirname, resolve } from 'node:path';
import { messageOf } from '../../shared/errors.ts';
import { shellWord } from '../../shared/formats/shell-word.ts';

/** The state machine failed on a committed entry. The server must stop, because skipping it would corrupt the state. */
export class BadEntryError extends Error {
  /** @param directory the Raft directory, or undefined for a log in memory */
  constructor(index: number, cause: unknown, directory: string | undefined) {
    const advice =
      directory === undefined
        ? ''
        : '. If this server runs another release than the one that wrote the entry, run that release. ' +
          'If the other servers still have a leader, move the raft directory and the node-id file of this server ' +
          'away and let it join as a new one. Otherwise stop all servers, and recover the state before the entry ' +
          `on each of them with: ${dropCommand(directory, index)}`;
    super(`cannot apply raft log entry ${index}: ${messageOf(cause)}${advice}`, { cause });
  }
}

/** Follows the remedies for a damaged log that lose nothing. */
export function unreadableEntryAdvice(index: number, directory: string): string {
  return ` As a last resort, recover the state before entry ${index} with: ${dropCommand(directory, index)}`;
}

function dropCommand(directory: string, index: number): string {
  return `proconsul operator raft recover -data-dir=${shellWord(resolve(dirname(directory)))} -drop-from=${index}`;
}
