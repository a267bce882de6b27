/** The commands that the migration guide runs, for machines that share a file system. `$HOST` is a machine's directory. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/programs.ts';

/** With `env`, `move` does not take the `systemctl` below for systemd's. */
const SERVICE_FLAGS = ['consul', 'proconsul']
  .map(
    (name) =>
      `-start-${name}='env systemctl enable --now ${name}' -stop-${name}='systemctl disable --now ${name}'`,
  )
  .join(' ');

/** Writes them to `bin` in `folder`. */
export function installPrograms(folder: string, consul: string, gatewayFlags = ''): void {
  const at = (...names: string[]) => join(folder, ...names);
  mkdirSync(at('bin'));
  const program = (name: string, script: string) =>
    writeFileSync(at('bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  program('consul', `exec ${consul} "$@"`);
  program('proconsul-gateway', `exec ${process.execPath} ${GATEWAY_PROGRAM} ${gatewayFlags} "$@"`);
  // The machines share a file system, so each has its own directories.
  program(
    'proconsul',
    `command=$1; shift
      case $command in
        move) set -- -consul-config=$HOST/consul.d -config-dir=$HOST/proconsul.d -data-dir=$HOST/proconsul ${SERVICE_FLAGS} "$@";;
        init) set -- -data-dir=${at('new/data')} "$@";;
        import) echo $$ >${at('import.pid')};;
      esac
      exec ${process.execPath} ${AGENT_PROGRAM} $command "$@"`,
  );
  program(
    'systemctl',
    `case $1 in
        enable) env -i PATH="$PATH" setsid $3 agent -config-dir=$HOST/$3.d >>$HOST/log 2>&1 & echo $! >$HOST/$3.pid;;
        disable) [ -f $HOST/$3.pid ] || exit 0; pid=$(cat $HOST/$3.pid); rm $HOST/$3.pid; kill $pid 2>/dev/null
          while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.1; done;;
      esac`,
  );
}
