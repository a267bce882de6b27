/** `kv`: the key-value store from the command line. */

import type { CommandGroup, LazyCommand } from '../../command.ts';

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Reads and writes the KV store',
  usage:
    'Usage: proconsul kv <subcommand> [options] [args]\n\n  This command has subcommands for interacting with the key-value store.',
  commands: {
    delete: () => import('./delete.ts'),
    export: () => import('./export.ts'),
    get: () => import('./get.ts'),
    import: () => import('./import.ts'),
    purge: versionCommand('purge'),
    put: () => import('./put.ts'),
    rollback: versionCommand('rollback'),
    versioning: versionCommand('versioning'),
    versions: versionCommand('versions'),
  },
};

function versionCommand(name: 'purge' | 'rollback' | 'versioning' | 'versions'): LazyCommand {
  return async () => ({ command: (await import('./versions.ts'))[name] });
}
