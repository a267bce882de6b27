/** Parses policy rules from HCL or JSON. */

import { messageOf, refused } from '../../shared/errors.ts';
import { HclError, parseHcl } from '../../shared/formats/hcl.ts';
import type { Tree, TreeValue } from '../../shared/formats/tree.ts';
import { NAMED_RESOURCES, SINGLE_RESOURCES } from '../../shared/model/acl-rules.ts';

/** Each access level includes the preceding ones. Only keys distinguish `list` from `read`. */
export type Access = 'read' | 'list' | 'write';
export type Level = Access | 'deny';

type Named = (typeof NAMED_RESOURCES)[number];

/** The Go struct layout that Consul prints for an invalid rule. */
const GO_STRUCTS: Readonly<Record<Named, string>> = {
  agent: 'Agent Node',
  event: 'Event Event',
  key: 'Key Prefix +',
  node: 'Node Name +',
  query: 'PreparedQuery Prefix',
  service: 'Service Name +',
  session: 'Session Node',
};

/** The resources that a rule can name. */
export const RULE_RESOURCES: readonly string[] = [...NAMED_RESOURCES, ...SINGLE_RESOURCES];

/**
 * `intention` governs a service's intentions and is set by the `intentions` attribute of its service rule.
 */
export type Resource = (typeof SINGLE_RESOURCES)[number] | Named | 'intention';

export const RESOURCES: readonly Resource[] = [...NAMED_RESOURCES, ...SINGLE_RESOURCES, 'intention'];

export interface Rule {
  readonly resource: Resource;
  /** '' with `isPrefix` for resources without names. */
  readonly name: string;
  /** Whether the rule matches every name that starts with `name`. */
  readonly isPrefix: boolean;
  readonly level: Level;
}

const FAILED = 'Failed to parse ACL rules: ';
/** Bounds parsing, which blocks the event loop. Far above the size of any real policy. */
const MAX_BLOCKS = 5000;

/**
 * Ignores unknown keys, because old policies contain rules for resources that were removed.
 *
 * @throws ConsulError 500 with Consul's message
 */
export function parseRules(text: string): readonly Rule[] {
  return rulesIn(parseRuleTree(text));
}

/** The first step of `parseRules`, which checks the syntax. */
export function parseRuleTree(text: string): Tree {
  if (text.split('{', MAX_BLOCKS + 2).length > MAX_BLOCKS + 1)
    throw refused(`${FAILED}more than ${MAX_BLOCKS} rules`);
  try {
    const tree: unknown = text.trimStart().startsWith('{') ? JSON.parse(text) : parseHcl(text);
    return tree as Tree;
  } catch (error) {
    if (error instanceof HclError || error instanceof SyntaxError) throw refused(FAILED + messageOf(error));
    throw error;
  }
}

/** The second step of `parseRules`, which checks each rule. */
export function rulesIn(tree: Tree): readonly Rule[] {
  return Object.entries(tree).flatMap(([key, value]): readonly Rule[] => {
    const word = key.toLowerCase();
    const single = SINGLE_RESOURCES.find((each) => each === word);
    if (single !== undefined) return singleRule(single, value);
    const resource = word.replace(/_prefix$/, '');
    return isNamed(resource) ? namedRules(resource, word, value) : [];
  });
}

function singleRule(resource: Resource, value: TreeValue): readonly Rule[] {
  if (typeof value !== 'string') throw refused(`${FAILED}${resource} takes a level: ${resource} = "read"`);
  if (value === '') return [];
  const level = levelOf(value);
  if (level === undefined || level === 'list')
    throw refused(`Invalid ${resource} policy: ${JSON.stringify(value)}`);
  return [{ resource, name: '', isPrefix: true, level }];
}

/** @param word the resource name, optionally followed by `_prefix` */
function namedRules(resource: Named, word: string, value: TreeValue): readonly Rule[] {
  const isPrefix = word !== resource;
  const unnamed = () => refused(`${FAILED}${word} takes a name and a block: ${word} "…" { policy = "read" }`);
  const bodies: [name: string, body: Tree][] = [];
  for (const named of blocksOf(value, unnamed))
    for (const name in named) for (const body of blocksOf(named[name], unnamed)) bodies.push([name, body]);
  const rules: Rule[] = [];
  for (const [name, body] of bodies) {
    const policy = attribute(body, 'policy');
    const intentions = resource === 'service' ? attribute(body, 'intentions') : '';
    const invalid = (what: string) =>
      refused(`Invalid ${what} policy: ${shownRule(resource, name, policy, intentions)}`);
    const level = levelOf(policy);
    if (level === undefined || (level === 'list' && resource !== 'key')) throw invalid(word);
    rules.push({ resource, name, isPrefix, level });
    if (intentions === '') continue;
    const intentionLevel = levelOf(intentions);
    if (intentionLevel === undefined || intentionLevel === 'list') throw invalid(`${word} intentions`);
    rules.push({ resource: 'intention', name, isPrefix, level: intentionLevel });
  }
  return rules;
}

/** Accepts a single block or a list of blocks. */
function blocksOf(value: TreeValue | undefined, problem: () => Error): readonly Tree[] {
  const list = Array.isArray(value) ? value : [value];
  if (!list.every(isBlock)) throw problem();
  return list;
}

function isBlock(value: TreeValue | undefined): value is Tree {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function attribute(body: Tree, name: string): string {
  for (const key in body) if (key.toLowerCase() === name) return textOf(body[key]);
  return '';
}

/** Like `String`, which fails for an HCL block, since that has no prototype. */
function textOf(value: TreeValue | undefined): string {
  if (Array.isArray(value)) return value.map((each) => textOf(each ?? '')).join();
  return String(isBlock(value) ? {} : value);
}

function levelOf(text: string): Level | undefined {
  const word = text.toLowerCase();
  return word === 'read' || word === 'list' || word === 'write' || word === 'deny' ? word : undefined;
}

export function isResource(word: string): word is Resource {
  return RESOURCES.some((each) => each === word);
}

export function isSingle(resource: Resource): boolean {
  return SINGLE_RESOURCES.some((each) => each === resource);
}

function isNamed(word: string): word is Named {
  return NAMED_RESOURCES.some((each) => each === word);
}

/** Formats a rule as Go prints Consul's rule struct. */
function shownRule(resource: Named, name: string, policy: string, intentions: string): string {
  const [type, key, hasMore] = GO_STRUCTS[resource].split(' ');
  const fields = [`${key}:${JSON.stringify(name)}`, `Policy:${JSON.stringify(policy)}`];
  if (resource === 'service') fields.push(`Intentions:${JSON.stringify(intentions)}`);
  if (hasMore !== undefined) fields.push('EnterpriseRule:acl.EnterpriseRule{}');
  return `&acl.${type}Rule{${fields.join(', ')}}`;
}
