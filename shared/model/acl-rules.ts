/** The vocabulary of ACL rules, and the mistakes in them that the parser accepts. */

import { parseHclWithOffsets } from '../formats/hcl.ts';

/** Unnamed resources, which have at most one rule each. */
export const SINGLE_RESOURCES = ['acl', 'keyring', 'mesh', 'operator', 'peering'] as const;
/** Resources that are matched by name or prefix. */
export const NAMED_RESOURCES = ['agent', 'event', 'key', 'node', 'query', 'service', 'session'] as const;

/** Whether a top-level key of a policy has an effect. */
function isRuleKey(key: string): boolean {
  const word = key.toLowerCase();
  return (
    SINGLE_RESOURCES.some((each) => each === word) ||
    NAMED_RESOURCES.some((each) => each === word.replace(/_prefix$/, ''))
  );
}

/** One sentence for each unknown resource and each attribute that a block repeats. */
export function ruleWarnings(text: string): readonly string[] {
  const repeated = new Set<string>();
  const keys = Object.keys(treeOf(text, (name) => void repeated.add(name)));
  return [
    ...keys
      .filter((key) => !isRuleKey(key))
      .map((key) => `${JSON.stringify(key)} is not an ACL resource, so its rules have no effect.`),
    ...[...repeated].map(
      (name) => `${JSON.stringify(name)} is set more than once, so only its last value applies.`,
    ),
  ];
}

/** The first unknown resource with a `deny` rule, which would deny nothing. Servers refuse such rules. */
export function ignoredDenial(text: string): string | undefined {
  return ignoredDenialIn(treeOf(text, () => undefined));
}

/** `ignoredDenial` for rules that are already parsed. */
export function ignoredDenialIn(tree: Readonly<Record<string, unknown>>): string | undefined {
  // Later releases of Consul have workload identities. Without any, nothing is left to deny.
  return Object.keys(tree).find(
    (key) =>
      !isRuleKey(key) &&
      !/^identity(?:_prefix)?$/i.test(key) &&
      /"deny"(?!:)/i.test(JSON.stringify(tree[key])),
  );
}

function treeOf(text: string, onRepeated: (name: string) => void): Readonly<Record<string, unknown>> {
  try {
    return text.trimStart().startsWith('{')
      ? JSON.parse(text)
      : parseHclWithOffsets(text, { readNumber: Number, onRepeated }).tree;
  } catch {
    // The servers' parser reports syntax errors.
    return {};
  }
}
