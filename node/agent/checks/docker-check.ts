/** Docker checks: a command that runs in a container through `docker exec`. */

import { type ScriptCheckOptions, scriptCheck } from './script-check.ts';
import { type CheckProbe, critical } from './types.ts';

/**
 * `docker exec` exits with 1 both when the command does, which is a warning, and when the container or the
 * daemon is gone, which is critical. The container's state tells them apart.
 */
export function dockerCheck(container: string, options: ScriptCheckOptions): CheckProbe {
  const exec = scriptCheck({ ...options, args: ['docker', 'exec', '--', container, ...options.args] });
  const inspect = scriptCheck({
    ...options,
    outputMaxSize: 4096,
    args: ['docker', 'inspect', '--type=container', '--format={{.State.Status}}', '--', container],
  });
  return async (signal) => {
    const result = await exec(signal);
    if (result.status !== 'warning') return result;
    // A container in a restart loop may be running again by the time it is inspected.
    const hasRun =
      !result.output.startsWith('Error response from daemon:') &&
      /^running$/m.test((await inspect(signal)).output);
    return hasRun ? result : critical(result.output);
  };
}
