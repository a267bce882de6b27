/** `tls renew`: extends a CA and its certificates, and installs them on the machines. */

import { join, resolve } from 'node:path';
import { bool, command as defineCommand, int, text } from '../../command.ts';
import { installOnMachines, readMachines } from './machines.ts';

const DAY_MS = 86_400_000;
const MAX_DAYS = 36_500;

export const renew = defineCommand({
  synopsis: 'Renews a CA and its certificates',
  usage: `Usage: proconsul tls renew [options]

  Extends the CA and the certificates that it issued, in all *.pem files below
  a directory, also after they have expired. Names and keys stay the same, so
  old and new files work together and machines can be updated in any order.
  A validity is never shortened. The command is safe to repeat.

      $ proconsul tls renew -dir /etc/proconsul -machines /etc/proconsul/machines`,
  flags: {
    dir: text('Directory that `init` or `tls ca create` wrote. Default: the current one.', '.'),
    'ca-key': text("File of the CA's key. Default: consul-agent-ca-key.pem in -dir."),
    days: int('Validity from now, in days. The CA is valid twice as long. Default 1825.', 1825),
    'if-due': bool(
      'Renew only if a certificate has at most a third of its lifetime left, or is not valid yet.',
    ),
    machines: text(
      'File with a line `ADDRESS DATACENTER ROLE DIRECTORY` per machine. Copies the *.pem files to each, and reloads its service, over SSH as root.',
    ),
    'new-keys': bool(
      'For a CA rotation: give each cert.pem a new key.pem, and sign it with -ca-key, whichever CA issued it. Changes no other file.',
    ),
  },
  maxArgs: 0,
  async run({ flags, io }) {
    const { days, 'if-due': isConditional, 'new-keys': replacesKeys } = flags;
    if (days < 1 || days > MAX_DAYS) throw new Error(`-days must be between 1 and ${MAX_DAYS}`);
    if (isConditional && replacesKeys) throw new Error('-if-due and -new-keys cannot be combined');
    const folder = resolve(flags.dir);
    const machines = flags.machines === '' ? undefined : readMachines(flags.machines, folder);
    const { planNewKeys, planRenewal } = await import('./plan.ts');
    const { readCertificateFiles, replaceFile } = await import('./certificate-files.ts');
    const plan = (replacesKeys ? planNewKeys : planRenewal)({
      files: readCertificateFiles(folder),
      keyFile: flags['ca-key'] || join(folder, 'consul-agent-ca-key.pem'),
      nowMs: io.clock.nowMs(),
      lifetimeMs: days * DAY_MS,
    });
    for (const warning of plan.warnings) io.err(`Warning: ${warning}\n`);
    if (isConditional && !plan.isDue) io.out('No certificate is due for renewal.\n');
    else {
      for (const [path, content] of plan.contents) {
        replaceFile(path, content);
        io.out(`==> Renewed ${path}\n`);
      }
      if (!replacesKeys)
        io.out('Copies of the CA elsewhere, such as in Prometheus, keep their expiry: replace them too.\n');
    }
    if (machines !== undefined) await installOnMachines(machines, io);
    return 0;
  },
});
