/** Separate from the schema of `InstanceDefinition`, which the UI's initial bundle must not contain. */

import type { InstanceDefinition } from './instance-definition.ts';

export function currentMistakes({ Mistakes = [] }: InstanceDefinition, nowMs: number): string[] {
  return Mistakes.flatMap(({ Text, UntilMs = nowMs }) => (nowMs <= UntilMs ? Text : []));
}
