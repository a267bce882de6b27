/** The lazy-loaded chunk of the web UI's import page: the file parsers and the planner. */

import { dnsNameWarning } from '../instances/mistakes.ts';
import { FLAGS_HINT, mergeInputs } from './input.ts';
import type { KeyPolicy } from './key-policy.ts';
import { type Plan, planServices, type ServiceStep } from './plan.ts';
import { type ParsedFile, parseFiles } from './readers.ts';
import { registeredOf } from './registered.ts';
import type { RegisteredInstance } from './registry.ts';
import type { Layout } from './tables/layout.ts';
import type { TableOptions } from './tables/options.ts';
import { registeredReading } from './tables/registered-layout.ts';

export { parseFiles };

export interface Preview {
  readonly plan: Plan<ServiceStep>;
  /** For each file that is a table, the layout that the plan uses. */
  readonly layouts: readonly (Layout | undefined)[];
  readonly warnings: readonly string[];
  readonly skipped: readonly string[];
}

/** @param options for each file */
export function previewOf(
  files: readonly ParsedFile[],
  options: readonly TableOptions[],
  instances: readonly RegisteredInstance[],
  keyPolicy?: KeyPolicy,
): Preview {
  // The page edits the instances of every owner.
  const registered = registeredOf(instances.map(({ Definition }) => Definition));
  const optionsAt = (at: number): TableOptions => ({ ...options[at], registered });
  const layouts = files.map(({ table }, at) => table && registeredReading(table, optionsAt(at)).layout);
  const input = mergeInputs(files.map((file, at) => file.read(optionsAt(at))));
  const planned = planServices(input.services, instances, {
    owner: '',
    keyPolicy,
    allowsCredentials: options.some((each) => each.allowsCredentials),
  });
  const problems = [
    ...withoutFlags(input.problems),
    ...input.keys.slice(0, 1).map(({ location }) => `${location}: import keys with "proconsul apply"`),
    ...planned.problems,
  ];
  const added = new Set(
    planned.steps.flatMap(({ before, service }) =>
      before?.Definition.Name === service ? [] : (service ?? []),
    ),
  );
  const unchecked = planned.steps.filter(({ removesChecks }) => removesChecks).map(({ name }) => name);
  const warnings = [
    ...unchecked
      .slice(0, 1)
      .map(
        (first) =>
          `health checks will be removed from ${first}${unchecked.length > 1 ? ` and ${unchecked.length - 1} more` : ''}, because the input lacks them`,
      ),
    ...[...added].flatMap((name) => dnsNameWarning(name) ?? []),
    ...withoutFlags([...input.warnings, ...planned.warnings]),
  ];
  return {
    plan: { ...planned, problems },
    layouts,
    warnings,
    skipped: [...input.skipped, ...planned.skipped],
  };
}

/** The page has selectors instead of flags. Drops hints, and advice of the form `; to …, add -flag`. */
export function withoutFlags(messages: readonly string[]): string[] {
  return messages
    .filter((message) => !message.includes(FLAGS_HINT))
    .map((message) => message.replace(/; (to|if) [^;"]*, add -.*/s, ''));
}
