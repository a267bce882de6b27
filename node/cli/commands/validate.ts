/** `validate`: checks configuration files without starting anything. */

import { existsSync } from 'node:fs';
import { messageOf } from '../../../shared/errors.ts';
import { mergeTrees } from '../../../shared/model/read-tree.ts';
import { recursorAddresses } from '../../agent/dns/recursor-addresses.ts';
import { buildConfig, type Config, realHostFacts, requireClusterPorts } from '../../config/config.ts';
import { locationLines } from '../../config/config-error.ts';
import { formatOf, readConfigPath } from '../../config/load.ts';
import { bool, command as defineCommand, text } from '../command.ts';

const SCRIPTS_DISABLED =
  'Scripts are disabled in these files, which define script checks. The agent starts only with -enable-local-script-checks, or enable_local_script_checks = true';

export const command = defineCommand({
  synopsis: 'Checks agent configuration without starting an agent',
  usage:
    'Usage: proconsul validate [options] FILE_OR_DIRECTORY...\n\n  Reports errors in config files and directories without starting an agent.',
  flags: {
    'config-format': text('Parse every file as "hcl" or "json", whatever its name.'),
    locations: bool(
      'Print the file, line and column of each error. Always enabled when standard error is a terminal.',
    ),
    quiet: bool('Print nothing on success, except a warning about disabled script checks.'),
    strict: bool(
      'Check the files as the whole configuration of an agent on this machine: disabled script checks, missing TLS files and unknown recursors are errors.',
    ),
  },
  async run({ flags, args, io }) {
    const format = formatOf(flags['config-format']);
    if (args.length === 0) throw new Error('Must specify at least one config file or directory');
    try {
      const warnings: string[] = [];
      const sources = args.flatMap((path) => readConfigPath(path, format, warnings));
      const tree = sources.map((source) => source.tree).reduce(mergeTrees, {});
      const config = buildConfig({ tree, isDev: false, sources, warnings }, realHostFacts());
      const conditions = await runStartupChecks(config, flags.strict);
      if (flags.strict && config.ports.dns > 0) await recursorAddresses(config.recursors);
      if (flags.quiet) {
        // A script that restarts the agent next would otherwise stop it without a hint.
        if (conditions.includes(SCRIPTS_DISABLED)) io.err(`${SCRIPTS_DISABLED}\n`);
        return 0;
      }
      for (const warning of [...config.warnings, ...conditions]) io.err(`${warning}\n`);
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

/**
 * Runs the agent's startup validation of certificates, services, checks and watches.
 *
 * @returns warnings about what the agent's machine or command line must supply; none if `isStrict`
 * @throws Error
 */
export async function runStartupChecks(config: Config, isStrict: boolean): Promise<string[]> {
  const [{ AgentTls }, { checkFileDefinitions }, { checkWatches }] = await Promise.all([
    import('../../tls/agent-tls.ts'),
    import('../../agent/local/file-definitions.ts'),
    import('./watch/configured.ts'),
  ]);
  if (isStrict) requireClusterPorts(config);
  const missing = isStrict ? [] : missingTlsFiles(config);
  if (missing.length === 0) new AgentTls(config);
  const warnings = missing.map(
    (path) => `TLS files were not checked: ${path} does not exist on this machine`,
  );
  try {
    checkFileDefinitions(config);
  } catch (error) {
    if (isStrict) throw error;
    // Throws again unless disabled scripts were the only mistake.
    checkFileDefinitions({ ...config, enableLocalScriptChecks: true });
    warnings.push(SCRIPTS_DISABLED);
  }
  checkWatches(config);
  return warnings;
}
