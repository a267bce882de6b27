/** Applies `-tag` to the instances of the input, and finds a `-service` or `-port` that the input overrides. */

import { serviceName } from '../../../../shared/apply/documents/file-sd.ts';
import type { Input, ServiceInput } from '../../../../shared/apply/input.ts';
import { formatTags, parsePort, parseTags, type Row, rowId, rowOf } from '../../../../shared/apply/row.ts';
import { shellWord } from '../../../../shared/formats/shell-word.ts';
import { quoted } from '../../../../shared/instances/passwords.ts';
import type { ServiceDefinition } from '../../../../shared/model/definitions.ts';

export function withTags(input: ServiceInput, tags: readonly string[]): ServiceInput {
  if (tags.length === 0) return input;
  const extended = (own: readonly string[]): string[] => [...own, ...new Set(tags).difference(new Set(own))];
  return 'row' in input
    ? { ...input, row: { ...input.row, tags: formatTags(extended(parseTags(input.row.tags))) } }
    : { ...input, definition: { ...input.definition, Tags: extended(input.definition.Tags ?? []) } };
}

/**
 * A flag whose value no instance gets is a problem. It is only a warning if the owner's instances are registered with
 * the input's values, so that a recurring run does not stop when someone fills the last empty cell.
 */
export function overriddenFlags(
  { services, problems: inputProblems }: Input,
  flags: { readonly service: string; readonly port: string },
  owned: readonly ServiceDefinition[],
): { problems: string[]; warnings: string[] } {
  const problems: string[] = [];
  const warnings: string[] = [];
  // The rows that could not be read might use the flag.
  if (inputProblems.length > 0 || flags.service + flags.port === '') return { problems, warnings };
  const entries = services.map((input) => ({
    input,
    row: 'row' in input ? input.row : rowOf(input.definition),
  }));
  const registered = new Map(owned.map(rowOf).map((row) => [row.id.toLowerCase(), row]));
  for (const [flag, field] of [
    ['service', 'name'],
    ['port', 'port'],
  ] as const) {
    const given = flags[flag].trim();
    if (given === '') continue;
    const valueIn = (row: Row): string => (field === 'port' ? String(parsePort(row.port)) : row.name);
    const accepted = field === 'port' ? [String(parsePort(given))] : [given, serviceName(given)];
    const others = entries.filter(({ row }) => !accepted.includes(valueIn(row)));
    if (others[0] === undefined) continue;
    const { input, row } = others[0];
    const example = `${input.location} has ${row[field] ? `the ${field} ${quoted(row[field])}` : `no ${field}`}`;
    const metaFlag = 'row' in input && input.metaFlags?.[field];
    const remedy = `to use ${given} instead, ${metaFlag ? `add ${metaFlag}` : `change the input`}`;
    const start = `-${flag} ${shellWord(given)}`;
    const used = entries.length - others.length;
    if (used > 0) {
      warnings.push(`${start} holds for only ${used} of ${entries.length} instances: ${example}; ${remedy}`);
      continue;
    }
    const isRegistered = others.some((other) => {
      const present = registered.get(rowId(other.row).toLowerCase());
      return present !== undefined && valueIn(present) === valueIn(other.row);
    });
    (isRegistered ? warnings : problems).push(
      `${start} has no effect, because the input overrides it for every instance: ${example}; to keep that, remove -${flag}; ${remedy}`,
    );
  }
  return { problems, warnings };
}
