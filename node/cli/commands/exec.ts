/** `exec`: runs a command on the nodes that have remote execution enabled. */

import { pause } from '../../../shared/env.ts';
import { withErrorPrefix } from '../../../shared/errors.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printable, printableLine } from '../../cli-runtime/table.ts';
import { type ClientCall, clientCommand, ownNode } from '../client-command.ts';
import { bool, duration, printableLines, text, UsageError } from '../command.ts';
import { openSession } from '../live-session.ts';
import { checkFilters } from './event.ts';

const EXIT_NODE_FAILED = 2;

const FLAGS = {
  node: text('Target only nodes whose name matches this regular expression.'),
  prefix: text('KV prefix that holds the job and its output. Default _rexec.', '_rexec'),
  service: text('Target only nodes with a service that matches this regular expression.'),
  shell: bool('Pass the command to a shell. The default; -shell=false runs it directly.', true),
  tag: text('Narrow -service to instances with a tag that matches this regular expression.'),
  verbose: bool('Print progress messages.'),
  wait: duration(
    'Stop after this long without output, or twice as long while nodes are still running. Default 2s.',
    '2s',
  ),
  'wait-repl': duration(
    'Delay between storing the job and announcing it, so that followers have it. Default 200ms.',
    '200ms',
  ),
};

export const command = clientCommand({
  synopsis: 'Runs a command on many nodes',
  usage: `Usage: proconsul exec [options] [-|command...]

  Runs a command on the agents that allow remote execution and prints their
  output. -node, -service and -tag narrow the targets. Pass '-' to send a
  script from standard input.

  Agents run nothing unless their configuration has disable_remote_exec =
  false.

      $ proconsul exec -service=web uptime`,
  flags: FLAGS,
  async run(call) {
    const { client, flags, io } = call;
    const job = await jobOf(call);
    const { node, service, tag } = flags;
    await checkFilters({ node, service, tag });
    const { Datacenter, NodeName } = await ownNode(client);
    const name = `Remote Exec via ${NodeName}@${Datacenter}`;
    const session = await withErrorPrefix(
      'Failed to create session',
      openSession(client, name, 'delete', io.clock),
    );
    const logVerbose = (text: string) => (flags.verbose ? io.out(`${text}\n`) : undefined);
    logVerbose(`Created remote execution session: ${session.id}`);
    const prefix = flags.prefix.replace(/^\/|\/$/g, '');
    const folder = `${prefix}/${session.id}/`;
    const startedMs = io.clock.monotonicMs();
    try {
      const uploaded = client.kv.put(`${folder}job`, JSON.stringify(job), { acquire: session.id });
      if (!(await withErrorPrefix('Failed to create job file', uploaded)))
        throw new Error('Failed to create job file: not acquired');
      logVerbose('Uploaded remote execution spec');
      await pause(io.clock, flags['wait-repl'], io.interrupted);
      const payload = { Prefix: prefix, Session: session.id };
      const path = '/v1/event/fire/_rexec';
      const fired = client.write<{ ID: string }>('PUT', path, { node, service, tag }, payload);
      logVerbose(
        `Fired remote execution event: ${(await withErrorPrefix('Failed to fire event', fired)).ID}`,
      );
      const hasFailed = await printReports(client, folder, flags.wait, io, logVerbose);
      logVerbose(`Completed in ${((io.clock.monotonicMs() - startedMs) / 1000).toFixed(2)} seconds`);
      return hasFailed ? EXIT_NODE_FAILED : 0;
    } finally {
      await session.end();
      // The session does not hold the nodes' reports, so they must be deleted explicitly.
      await client.kv.deleteAll(folder).catch(() => undefined);
    }
  },
});

/** Builds the job specification that agents read. @throws Error for invalid arguments */
async function jobOf({ args, flags: { shell, wait }, io }: ClientCall<typeof FLAGS>) {
  if (args.join('') === '') throw new UsageError('Must specify a command to execute');
  const isScript = args.length === 1 && args[0] === '-';
  if (isScript && !shell) throw new Error('Cannot configure -shell=false when reading from stdin');
  return {
    Command: shell && !isScript ? args.join(' ') : '',
    Args: shell ? undefined : args,
    Script: isScript ? Buffer.from(await io.readStdin()).toString('base64') : undefined,
    // Nanoseconds.
    Wait: Math.round(wait * 1e6),
  };
}

/**
 * Prints each report from `<node>/ack`, `<node>/out/<sequence>` and `<node>/exit` once. Stops after `quietMs`
 * without a report, or twice that while nodes are still running.
 *
 * @returns whether any node failed or did not finish
 */
async function printReports(
  client: ApiClient,
  folder: string,
  quietMs: number,
  io: CliIo,
  logVerbose: (text: string) => void,
): Promise<boolean> {
  const acknowledged = new Set<string>();
  const codes = new Map<string, number>();
  const printReport = ({ Key, Value }: KvEntry) => {
    // Other keys, such as the job itself, are ignored.
    const [, node = '', report = ''] = /^([^/]*)\/(.*)$/s.exec(Key.slice(folder.length)) ?? [];
    const text = Buffer.from(Value ?? '', 'base64').toString();
    if (report === 'ack') {
      acknowledged.add(node);
      logVerbose(`==> ${node}: acknowledged`);
    } else if (report.startsWith('out/')) {
      if (text === '') logVerbose(`==> ${node}: heartbeat received`);
      else for (const line of text.split('\n')) io.out(`    ${printable(node)}: ${printableLines(line)}\n`);
    } else if (report === 'exit') {
      codes.set(node, /^-?\d+$/.test(text) ? Number(text) : -1);
      io.out(printableLine(`==> ${node}: finished with exit code ${codes.get(node)}`));
    }
  };
  const quiet = new AbortController();
  const isBusy = () => [...acknowledged].some((node) => !codes.has(node));
  const untilQuiet = () => io.clock.setTimer(quietMs * (isBusy() ? 2 : 1), () => quiet.abort(), true);
  const seen = new Set<string>();
  let timer = untilQuiet();
  const signal = AbortSignal.any([quiet.signal, io.interrupted]);
  for await (const { value } of client.kv.watchAll(folder, { signal })) {
    const newEntries = value.filter(({ Key }) => !seen.has(Key));
    for (const entry of newEntries) {
      seen.add(entry.Key);
      printReport(entry);
    }
    if (newEntries.length === 0) continue;
    timer.cancel();
    timer = untilQuiet();
  }
  timer.cancel();
  io.out(`${codes.size} / ${acknowledged.size} node(s) completed / acknowledged\n`);
  return codes.size < acknowledged.size || [...codes.values()].some((code) => code !== 0);
}
