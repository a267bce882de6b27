/** `validate`: checks configuration files without starting anything. */

import { existsSync } from 'node:fs';
import { messageOf } from '../../../shared/errors.ts';
import { mergeTrees } from '../../../shared/model/read-tree.ts';
import { buildConfig, type Config, realHostFacts } from '../../config/config.ts';
import { locationLines } from '../../config/config-error.ts';
import { formatOf, readConfigPath } from '../../config/load.ts';
import { bool, command as defineCommand, text } from '../command.ts';

export const command = defineCommand({
  synopsis: 'Checks agent configuration without starting an agent',
  usage:
    'Usage: proconsul validate [options] FILE_OR_DIRECTORY...\n\n  Reports errors in config files and directories without starting an agent.',
  flags: {
    'config-format': text('Parse every file as "hcl" or "json", whatever its name.'),
    locations: bool(
      'Print the file, line and column of each error. Always enabled when standard error is a terminal.',
    ),
    quiet: bool('Print nothing on success.'),
  },
  async run({ flags, args, io }) {
    const format = formatOf(flags['config-format']);
    if (args.length === 0) throw new Error('Must specify at least one config file or directory');
    try {
      const warnings: string[] = [];
      const sources = args.flatMap((path) => readConfigPath(path, format, warnings));
      const tree = sources.map((source) => source.tree).reduce(mergeTrees, {});
      const config = buildConfig({ tree, isDev: false, sources, warnings }, realHostFacts());
      const missing = missingTlsFiles(config);
      await runStartupChecks(config, missing.length === 0);
      if (flags.quiet) return 0;
      for (const warning of config.warnings) io.err(`${warning}\n`);
      for (const path of missing)
        io.err(`TLS files were not checked: ${path} does not exist on this machine\n`);
      return 'Configuration is valid!\n';
    } catch (error) {
      io.err(`Config validation failed: ${messageOf(error)}\n`);
      // Scripts expect Consul's exact output, so locations are printed only on a terminal or on request.
      if (io.isErrTerminal === true || flags.locations) io.err(locationLines(error));
      return 1;
    }
  },
});

/** Configurations are often validated in CI, where the certificates are absent. */
function missingTlsFiles({ tls }: Config): string[] {
  const paths = [tls.https, tls.internalRpc].flatMap((each) => [
    each.caFile || each.caPath,
    each.certFile,
    each.keyFile,
  ]);
  return [...new Set(paths)].filter((path) => path !== '' && !existsSync(path));
}

/** Runs the agent's startup validation of certificates, services, checks and watches. @throws Error */
async function runStartupChecks(config: Config, hasTlsFiles: boolean): Promise<void> {
  const [{ AgentTls }, { checkFileDefinitions }, { checkWatches }] = await Promise.all([
    import('../../tls/agent-tls.ts'),
    import('../../agent/local/file-definitions.ts'),
    import('./watch/configured.ts'),
  ]);
  if (hasTlsFiles) new AgentTls(config);
  checkFileDefinitions(config);
  checkWatches(config);
}
