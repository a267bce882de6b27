/** The vocabulary of ACL rules, and the mistakes in them that servers accept. */

import { parseHclWithOffsets } from '../formats/hcl.ts';

/** Unnamed resources, which have at most one rule each. */
export const SINGLE_RESOURCES = ['acl', 'keyring', 'mesh', 'operator', 'peering'] as const;
/** Resources that are matched by name or prefix. */
export const NAMED_RESOURCES = ['agent', 'event', 'key', 'node', 'query', 'service', 'session'] as const;

/** Whether a top-level key of a policy has an effect. */
export function isRuleKey(key: string): boolean {
  const word = key.toLowerCase();
  return (
    SINGLE_RESOURCES.some((each) => each === word) ||
    NAMED_RESOURCES.some((each) => each === word.replace(/_prefix$/, ''))
  );
}

/** One sentence for each unknown resource and each attribute that a block repeats. */
export function ruleWarnings(text: string): readonly string[] {
  const repeated = new Set<string>();
  let keys: readonly string[];
  try {
    const onRepeated = (name: string) => void repeated.add(name);
    keys = Object.keys(
      text.trimStart().startsWith('{')
        ? JSON.parse(text)
        : parseHclWithOffsets(text, { readNumber: Number, onRepeated }).tree,
    );
  } catch {
    // The server reports syntax errors.
    return [];
  }
  return [
    ...keys
      .filter((key) => !isRuleKey(key))
      .map((key) => `${JSON.stringify(key)} is not an ACL resource, so its rules have no effect.`),
    ...[...repeated].map(
      (name) => `${JSON.stringify(name)} is set more than once, so only its last value applies.`,
    ),
  ];
}
