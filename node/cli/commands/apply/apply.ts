/** `apply`: makes the registry match files that declare services and keys. */

import { emptiedServices } from '../../../../shared/apply/emptied.ts';
import { planSummary } from '../../../../shared/apply/plan.ts';
import { removalWarnings } from '../../../../shared/consumers/describe.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { limitHeapGrowth } from '../../../../shared/node/v8-tuning.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { clientCommand } from '../../client-command.ts';
import type { Outcome } from '../../command.ts';
import { confirm, line, problemLines, startProgress, warn } from '../../plan-prompt.ts';
import { execute, stepText } from './execute.ts';
import { APPLY_FLAGS, type ApplyFlags, checkedFlags } from './flags.ts';
import { follow } from './follow.ts';
import { InputError, prepare } from './prepare.ts';

const EXIT_DRIFT = 2;

export const command = clientCommand({
  synopsis: 'Makes services and keys match a file, directory or URL',
  usage: `Usage: proconsul apply -f PATH|URL -owner NAME [options]

  Reads services and keys from YAML, JSON or HCL; services from CSV, .xlsx,
  Ansible inventories or Prometheus file_sd and http_sd lists; and keys from
  .env or .properties files. Validates all input, prints a plan and asks for
  confirmation. Only differences are written, so the command is safe to repeat.
  The input is limited to 16 MiB and 50,000 entries.

  Table columns: name, id, address, port, tags, meta.KEY, check.http, check.tcp,
  check.interval and check.status_codes. Usual titles such as Host and IP
  Address are recognized.

      $ proconsul apply -f targets.csv -owner monitoring
      $ proconsul apply -f hosts.xlsx -owner monitoring -service node -port 9100
      $ proconsul apply -f hosts.xlsx -owner monitoring -add-check tcp -skip-row Total
      $ proconsul apply -f .env -prefix app -owner app
      $ proconsul apply -tree config/ -prefix app -owner app
      $ proconsul apply -f registry/ -owner monitoring -prune -yes
      $ proconsul apply -f registry/ -owner monitoring -prune -check
      $ proconsul apply -f https://cmdb.example.com/hosts.csv -owner cmdb -every 5m`,
  flags: APPLY_FLAGS,
  isLocal: true,
  run(call) {
    const flags = checkedFlags(call);
    // By default the heap grows to four times its live size, and a syntax tree is live only while it is read.
    limitHeapGrowth();
    return (flags.every > 0 ? follow : applyOnce)(flags, call.client, call.io);
  },
});

async function applyOnce(flags: ApplyFlags, client: ApiClient, io: CliIo): Promise<Outcome> {
  const { owner, prune } = flags;
  const prepared = await prepare(flags, client, io).catch((error: unknown) => {
    if (error instanceof InputError) warn(io, error.warnings);
    throw error;
  });
  const { excess, instances, keys, plan, services, unreadable } = prepared;
  const steps = plan.steps.flatMap((step) => [
    stepText(step),
    ...(step.diff ?? []).map((each) => `    ${each}`),
  ]);
  const lines = [...steps, ...prepared.skipped.map((each) => `Skipped ${each}`)].map(line).join('');
  const missing = prune ? '' : missingLine({ instance: services.missing.length, key: keys.missing }, owner);
  io.out(`${lines}${missing}Plan: ${planSummary(plan)}.\n`);
  // Warnings follow the plan, where a long one cannot push them off the screen.
  if (unreadable.length > 0) io.err(problemLines(unreadable));
  warn(io, prepared.warnings);
  if (excess && !flags.check) throw new Error(`${excess}\nNothing was changed.`);
  if (excess) warn(io, [excess]);
  const emptied = emptiedServices(
    instances,
    services.steps.flatMap(({ before }) => before ?? []),
    services.steps.flatMap(({ service }) => service ?? []),
  );
  warn(io, await removalWarnings(emptied, (path) => client.get(path), io.clock.nowMs()));
  if (flags.check) return plan.steps.some(({ action }) => action !== 'adopt') ? EXIT_DRIFT : 0;
  const total = plan.steps.length;
  if (total > 0) {
    if (!flags.yes) await confirm(io);
    await execute(prepared, owner, client, io, startProgress(io, total).onWritten).catch((error: unknown) => {
      const remedy = /permission denied|ACL not found/i.test(messageOf(error))
        ? 'Use a token that may write these entries'
        : 'Repeat the command';
      throw new Error(`${messageOf(error)} ${remedy} to apply the rest.`);
    });
    io.out(`Applied ${total} ${total === 1 ? 'change' : 'changes'}.\n`);
  }
  if (unreadable.length > 0)
    throw new Error('The rows with problems were not applied, and their instances stay as they are.');
  return 0;
}

function missingLine(counts: Readonly<Record<string, number>>, owner: string): string {
  const parts = Object.entries(counts).flatMap(([kind, count]) =>
    count === 0 ? [] : `${count} ${kind}${count === 1 ? '' : 's'}`,
  );
  return parts.length === 0
    ? ''
    : `Not in the input: ${parts.join(' and ')} of owner "${owner}". Add -prune to remove such entries.\n`;
}
