/** Applies the doctor rule to the clients in a shell script. */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { BAD_MINUTE_MS, findsNoFault } from './rule.ts';

const REPORTS = 'bad-minutes.txt';
const SEPARATOR = '== doctor';

/** Defines `client COMMAND`, for a polling loop. It needs a `proconsul` command, and runs in the script's own shell. */
export const CLIENT_FUNCTION = `client() {
  if eval "$1"; then failing_since= diagnosis=; return 0; fi
  [ -z "$diagnosis" ] || printf '${SEPARATOR}\\n%s\\n' "$diagnosis" >>${REPORTS}
  diagnosis= failing_since=\${failing_since:-$(date +%s)}
  if [ $(($(date +%s) - failing_since)) -gt ${BAD_MINUTE_MS / 1000} ]; then
    diagnosis=$(proconsul doctor 2>&1 || true) failing_since=
  fi
  return 1
}`;

/** @param folder the script's working directory @throws Error with a violation */
export function verifyShellClients(folder: string): void {
  const path = join(folder, REPORTS);
  const report = existsSync(path) && readFileSync(path, 'utf8').split(SEPARATOR).find(findsNoFault);
  if (report) throw new Error(`doctor finds no fault after a bad minute:${report}`);
}
