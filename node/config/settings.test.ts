import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { formatDurationMs, formatDurationNs } from '../../shared/formats/durations.ts';
import { type Leaf, leavesOf } from '../../shared/model/read-tree.ts';
import { isList, isMap, type Schema } from '../../shared/model/schema.ts';
import { withSlashes } from '../../shared/testing/platform.ts';
import { withReloaded } from './reloadable.ts';
import type { SettingNotes } from './setting-kinds.ts';
import { SETTINGS } from './settings.ts';

const ROOT = join(import.meta.dirname, '../..');
const leaves = leavesOf(SETTINGS);
const notesOf = ({ shape }: Leaf): SettingNotes => shape.notes;

test('every setting is used or documents why it is ignored', () => {
  const code = globSync('{node,shared}/**/*.ts', { cwd: ROOT })
    .map(withSlashes)
    .filter((file) => !/^node\/config\/|\.test\.ts$|\/testing/.test(file))
    .map((file) => readFileSync(join(ROOT, file), 'utf8').replace(/^\s*(?:\/?\*|\/\/).*$/gm, ''))
    .join('\n');
  const read = new Set(code.match(/(?<=\.)\w+|\b\w+(?=\s*[,}])(?<=[{,]\s*\w+)/g));
  const used = leaves.filter((leaf) => notesOf(leaf).withoutEffect === undefined);
  expect(used.filter(({ names }) => !read.has(names.at(-1) ?? '')).map(({ key }) => key)).toEqual([]);
});

test('no two settings share a key, a flag, or a name in DebugConfig', () => {
  for (const name of [
    leaves.map(({ key }) => key),
    leaves.flatMap((leaf) => notesOf(leaf).flag ?? []),
    leaves.flatMap((leaf) => notesOf(leaf).self ?? []),
  ])
    expect(new Set(name).size).toBe(name.length);
});

/** Regenerate with `vitest run node/config/settings -u`. */
test('docs/reference/configuration.md lists every key', async () => {
  const rows = (of: Leaf[], row: (leaf: Leaf) => string[]) =>
    of.map((leaf) => `| ${row(leaf).join(' | ')} |\n`).join('');
  const used = leaves.filter((leaf) => notesOf(leaf).withoutEffect === undefined);
  const refused = leaves.filter((leaf) => whyRejected(notesOf(leaf)) !== undefined);
  const aliases = leaves.filter((leaf) => !used.includes(leaf) && replacementOf(leaf) !== undefined);
  const ignored = leaves.filter((leaf) => ![...used, ...refused, ...aliases].includes(leaf));
  const page = `# Configuration

The agent reads HCL and JSON files given with \`-config-file\` and \`-config-dir\`. Many keys also have a flag. Sources are
merged in increasing order of precedence: list-valued flags, files in command-line order, other flags, \`-hcl\` fragments.

A dotted key is nested in a block: \`ports.dns\` is written \`ports { dns = 8600 }\`. Durations are strings such as \`10s\`.
\`proconsul validate FILE\` checks a configuration and reports the location of each error.

## Reloading

\`proconsul reload\`, SIGHUP and \`auto_reload_config\` apply changes to these keys. All others need a restart.
The agent logs which of those have changed, and \`proconsul reload\` prints them as a warning.

${reloadableKeys(used)
  .map((key) => `- \`${key}\`\n`)
  .join('')}
An automatic reload does not change the \`verify_*\` settings of \`tls\`.

## Settings

| Key | Type | Default | Flag | Description |
| --- | --- | --- | --- | --- |
${rows(used, (leaf) => [`\`${leaf.key}\``, typeOf(leaf.shape), defaultsOf(leaf), flagOf(leaf), leaf.shape.doc])}
## Deprecated aliases

These keys **still take effect**. Migrate them to their replacements: deleting one can disable TLS or ACLs.
\`acl_datacenter\` also implies \`acl.enabled = true\`, and \`acl_replication_token\` implies
\`acl.enable_token_replication = true\`. Set those explicitly when you migrate.

| Key | Flag | Replacement |
| --- | --- | --- |
${rows(aliases, (leaf) => [`\`${leaf.key}\``, flagOf(leaf), `\`${replacementOf(leaf)}\``])}
## Rejected settings

The agent refuses to start with these keys. Each enables an unsupported security or backup feature or belongs in another block.
An \`auto_config\` block with \`enabled = false\` is accepted.

| Key | Reason |
| --- | --- |
${rows(refused, (leaf) => [`\`${leaf.key}\``, whyRejected(notesOf(leaf)) ?? ''])}
## Ignored settings

These keys are accepted so that configurations written for Consul load. The agent logs a warning when one differs from its
default.

| Key | Default | Flag | Reason |
| --- | --- | --- | --- |
${rows(ignored, (leaf) => [`\`${leaf.key}\``, defaultsOf(leaf), flagOf(leaf), whyIgnored(notesOf(leaf))])}`;
  await expect(page).toMatchFileSnapshot(join(ROOT, 'docs/reference/configuration.md'));
});

/** The keys whose values `withReloaded` takes from the new configuration. A block that reloads whole is one entry. */
function reloadableKeys(used: readonly Leaf[]): string[] {
  const filledWith = (value: string) => {
    const config = {};
    for (const { names } of used) {
      let block = config;
      for (const name of names.slice(0, -1)) {
        block[name] ??= {};
        block = block[name];
      }
      block[names.at(-1)] = value;
    }
    return config;
  };
  const reloaded = withReloaded(filledWith('running'), filledWith('next'));
  const reloads = ({ names }: Leaf) => names.reduce((block, name) => block[name], reloaded) === 'next';
  const keys = used.filter(reloads).map(({ key }) => {
    const prefix = `${key.split('.')[0]}.`;
    const isWhole = key.includes('.') && used.every((leaf) => !leaf.key.startsWith(prefix) || reloads(leaf));
    return isWhole ? `${prefix}*` : key;
  });
  return [...new Set(keys)].sort();
}

const replacementOf = (leaf: Leaf) => /Use the '(.+)' field instead/.exec(notesOf(leaf).warning ?? '')?.[1];

/** Covers unsupported security settings and TLS keys in the wrong stanza. */
const whyRejected = ({ isRejected, promises, withoutEffect }: SettingNotes) =>
  promises ?? (isRejected || withoutEffect?.includes(' stanza') ? withoutEffect : undefined);

const whyIgnored = ({ withoutEffect, warning }: SettingNotes) => withoutEffect || (warning ?? '');

function typeOf(shape: Schema): string {
  if (isList(shape)) return shape.of.is === 'text' ? 'string list' : 'block list';
  if (isMap(shape)) return `${typeName(shape.of)} map`;
  return typeName(shape);
}

const typeName = ({ is }: Schema) => (is === 'text' ? 'string' : is.replace(/-.*/, ''));

function defaultsOf({ shape: { is, notes } }: Leaf): string {
  const { default: usual, server, dev }: SettingNotes = notes;
  const shown = (value: unknown) => {
    const text = is === 'duration-ms' ? formatDurationMs : is === 'duration' ? formatDurationNs : String;
    return value === undefined || value === '' ? '' : `\`${text(value as number)}\``;
  };
  const special = [
    server === undefined ? '' : `servers ${shown(server)}`,
    dev === undefined ? '' : `\`-dev\` ${shown(dev)}`,
  ];
  return [shown(usual), ...special].filter(Boolean).join(', ');
}

const flagOf = (leaf: Leaf) => {
  const { flag } = notesOf(leaf);
  return flag === undefined ? '' : `\`-${flag}\``;
};
