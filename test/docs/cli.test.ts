/** Generates docs/reference/cli.md. Update it with `npx vitest run test/docs -u`. */

import { expect, test } from 'vitest';
import { loadCommand } from '../../node/cli/command.ts';
import { rootCommand } from '../../node/cli/root.ts';
import { code, table } from './markdown.ts';

test('docs/reference/cli.md lists every command and flag', async () => {
  const commands = await commandsOf(rootCommand, []);
  const clientFlags = new Map(
    commands.flatMap((each) => each.clientFlags ?? []).map((flag) => [flag.name, flag]),
  );
  const common = [...clientFlags.values()].filter(({ name }) =>
    commands.every(
      (each) => !each.clientFlags?.length || each.clientFlags.some((flag) => flag.name === name),
    ),
  );
  const index = commands
    .filter(({ path }) => path.length === 1)
    .map(({ path, synopsis }) => [`[${code(path[0])}](#${path[0]})`, synopsis]);
  await expect(`# CLI

\`proconsul COMMAND -h\` prints the same descriptions. The gateway's flags are in [gateway-settings.md](gateway-settings.md).

${table(['Command', 'Description'], index)}
## HTTP API options

${flagTable(common)}
${commands.map((command) => section(command, common)).join('\n')}`).toMatchFileSnapshot(
    '../../docs/reference/cli.md',
  );
});

async function commandsOf(group, parent) {
  const found = [];
  for (const name of Object.keys(group.commands).sort()) {
    const [command, path] = [await loadCommand(group.commands[name]), [...parent, name]];
    found.push({ ...command, path }, ...(command.kind === 'group' ? await commandsOf(command, path) : []));
  }
  return found;
}

function section({ clientFlags = [], flags = [], kind, path, synopsis, usage }, common) {
  const heading = `${path.length === 1 ? '##' : '###'} ${path.join(' ')}\n`;
  if (kind === 'group') return `${heading}\n${synopsis}\n`;
  const own = flags.filter(
    (flag) => !(clientFlags.includes(flag) && common.some(({ name }) => name === flag.name)),
  );
  return [
    heading,
    `\`\`\`text\n${usage}\n\`\`\`\n`,
    ...(own.length > 0 ? [flagTable(own)] : []),
    ...(clientFlags.length > 0 ? ['Accepts the [HTTP API options](#http-api-options).\n'] : []),
  ].join('\n');
}

function flagTable(flags) {
  const rows = flags
    .toSorted((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ kind, name, usage }) => [code(`-${name}`), kind, usage]);
  return table(['Flag', 'Type', 'Description'], rows);
}
