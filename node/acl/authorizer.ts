/** Merges policies into an authorizer, which checks permissions and summarizes read access as a cache key. */

import { hash } from 'node:crypto';
import { type Access, type Level, RESOURCES, type Resource, type Rule } from './rules.ts';

/** Applies when no rule matches. */
export type DefaultPolicy = 'allow' | 'deny';

/** The parsed rules of a policy. */
export interface Policy {
  /** The name shown to operators. */
  readonly name: string;
  readonly rules: readonly Rule[];
}

/** A rule merged from several policies. */
export interface MergedRule extends Rule {
  /** Names of the policies that set its level. */
  readonly policies: readonly string[];
  /** The service rule behind an intentions rule that no policy states. */
  readonly impliedBy?: MergedRule;
}

export interface Authorizer {
  /**
   * @param name the resource name; omit it for unnamed resources. For intentions, `*` means any service
   * (read) or all services (write).
   */
  allows(resource: Resource, access: Access, name?: string): boolean;
  /** Whether every key with this prefix is writable, including keys that do not exist yet. */
  allowsTree(prefix: string): boolean;
  /** Whether any write permission is granted. */
  readonly allowsAnyWrite: boolean;
  /** The matching rule, or undefined if the default policy applies. */
  ruleFor(resource: Resource, name?: string): MergedRule | undefined;
  /** The rule that decides `allowsTree`. */
  ruleForTree(prefix: string): MergedRule | undefined;
  /** The key rules whose names start with the prefix. Every other rule matches all keys with the prefix, or none. */
  keyRulesUnder(prefix: string): readonly Rule[];
  /** Summarizes access (default: read) to a resource as `all`, `none` or a digest. Equal access yields equal keys. */
  visibilityKey(resource: Resource, access?: Access): string;
}

/** Precedence among rules for the same name: deny > write > list > read. */
const PRECEDENCE: Readonly<Record<Level, number>> = { read: 1, list: 2, write: 3, deny: 4 };

/** @param policies in any order */
export function createAuthorizer(policies: readonly Policy[], defaultPolicy: DefaultPolicy): Authorizer {
  return new PolicyAuthorizer(policies, defaultPolicy === 'allow');
}

/** Allows everything. Used for the servers' own operations and when ACLs are disabled. */
export const ALL_ALLOWED: Authorizer = {
  allows: () => true,
  allowsTree: () => true,
  allowsAnyWrite: true,
  ruleFor: () => undefined,
  ruleForTree: () => undefined,
  keyRulesUnder: () => [],
  visibilityKey: () => 'all',
};

function grants(level: Level, access: Access): boolean {
  return level !== 'deny' && PRECEDENCE[level] >= PRECEDENCE[access];
}

/** Invariant: `#byResource` has the merged rules of each resource that was asked about. Most tokens use few of them. */
class PolicyAuthorizer implements Authorizer {
  readonly #policies: readonly Policy[];
  readonly #byResource = new Map<Resource, RuleSet>();
  readonly #allowsByDefault: boolean;
  readonly #visibilityKeys = new Map<string, string>();

  constructor(policies: readonly Policy[], allowsByDefault: boolean) {
    this.#policies = policies;
    this.#allowsByDefault = allowsByDefault;
  }

  allows(resource: Resource, access: Access, name = ''): boolean {
    if (resource === 'intention' && name === '*') {
      if (access === 'write') return this.#all(resource, access);
      return this.#some(resource, access);
    }
    const rule = this.ruleFor(resource, name);
    return rule === undefined ? this.#isAllowedByDefault(resource) : grants(rule.level, access);
  }

  allowsTree(prefix: string): boolean {
    const rule = this.ruleForTree(prefix);
    return rule === undefined ? this.#allowsByDefault : rule.level === 'write';
  }

  ruleForTree(prefix: string): MergedRule | undefined {
    const rules = this.#rulesOf('key');
    const above = rules.longestPrefix(prefix);
    if (above !== undefined && above.level !== 'write') return above;
    return rules.all.find((rule) => rule.name.startsWith(prefix) && rule.level !== 'write') ?? above;
  }

  keyRulesUnder(prefix: string): readonly Rule[] {
    return this.#rulesOf('key').all.filter((rule) => rule.name.startsWith(prefix));
  }

  get allowsAnyWrite(): boolean {
    return this.#allowsByDefault || RESOURCES.some((each) => this.#some(each, 'write'));
  }

  ruleFor(resource: Resource, name = ''): MergedRule | undefined {
    const rule = this.#rulesOf(resource).find(name);
    if (rule === undefined && (resource === 'mesh' || resource === 'peering'))
      return this.ruleFor('operator');
    return rule;
  }

  visibilityKey(resource: Resource, access: Access = 'read'): string {
    const key = access === 'read' ? resource : `${resource} ${access}`;
    const cached = this.#visibilityKeys.get(key);
    if (cached !== undefined) return cached;
    const sight = visibilityKeyOf(this.#rulesOf(resource), access, this.#isAllowedByDefault(resource));
    this.#visibilityKeys.set(key, sight);
    return sight;
  }

  #rulesOf(resource: Resource): RuleSet {
    const known = this.#byResource.get(resource);
    if (known !== undefined) return known;
    const stated = mergedRules(this.#policies, resource);
    const merged = resource === 'intention' ? withImplied(stated, this.#rulesOf('service').all) : stated;
    const rules = merged.length === 0 ? NO_RULES : new RuleSet(merged);
    this.#byResource.set(resource, rules);
    return rules;
  }

  /** The default policy never grants access to the `acl` resource. */
  #isAllowedByDefault(resource: Resource): boolean {
    return this.#allowsByDefault && resource !== 'acl';
  }

  /** Whether access is granted for every possible name. */
  #all(resource: Resource, access: Access): boolean {
    const rules = this.#rulesOf(resource);
    const general = rules.longestPrefix('');
    const isOpen = general === undefined ? this.#isAllowedByDefault(resource) : grants(general.level, access);
    return isOpen && !rules.all.some((rule) => !grants(rule.level, access));
  }

  #some(resource: Resource, access: Access): boolean {
    const rules = this.#rulesOf(resource);
    if (rules.all.some((rule) => grants(rule.level, access))) return true;
    return rules.longestPrefix('') === undefined && this.#isAllowedByDefault(resource);
  }
}

/** The rules of one resource, unique by name and match type (exact or prefix). */
class RuleSet {
  readonly all: readonly MergedRule[];
  readonly #exact = new Map<string, MergedRule>();
  readonly #prefixes = new Map<string, MergedRule>();
  /** Prefix lengths in descending order, each with its rule if only one has that length. */
  readonly #lengths: readonly { readonly length: number; readonly only: MergedRule | undefined }[];

  constructor(rules: readonly MergedRule[]) {
    this.all = rules;
    for (const rule of rules) (rule.isPrefix ? this.#prefixes : this.#exact).set(rule.name, rule);
    this.#lengths = [...Map.groupBy(this.#prefixes.values(), ({ name }) => name.length)]
      .map(([length, group]) => ({ length, only: group.length === 1 ? group[0] : undefined }))
      .sort((a, b) => b.length - a.length);
  }

  /** Returns the exact match, or else the longest prefix match. Avoids the maps, in which a new string is a slow key. */
  find(name: string): MergedRule | undefined {
    return (this.#exact.size > 0 ? this.#exact.get(name) : undefined) ?? this.longestPrefix(name);
  }

  /** @param below exclusive upper bound on the prefix length */
  longestPrefix(name: string, below = Number.POSITIVE_INFINITY): MergedRule | undefined {
    for (const { length, only } of this.#lengths) {
      if (length > name.length || length >= below) continue;
      const rule = only ?? this.#prefixes.get(name.slice(0, length));
      if (rule !== undefined && name.startsWith(rule.name)) return rule;
    }
    return undefined;
  }
}

const NO_RULES = new RuleSet([]);

function mergedRules(policies: readonly Policy[], resource: Resource): readonly MergedRule[] {
  const merged = new Map<string, MergedRule>();
  for (const policy of policies) {
    const names = [policy.name];
    for (const rule of policy.rules) {
      if (rule.resource !== resource) continue;
      const { isPrefix, level, name } = rule;
      const key = keyOf(rule);
      const other = merged.get(key);
      if (other === undefined || PRECEDENCE[level] > PRECEDENCE[other.level])
        merged.set(key, { resource, name, isPrefix, level, policies: names });
      else if (level === other.level && !other.policies.includes(policy.name))
        merged.set(key, { ...other, policies: [...other.policies, policy.name] });
    }
  }
  return [...merged.values()];
}

/** Without an explicit intentions rule, read access to a service implies read access to its intentions. */
function withImplied(
  intentions: readonly MergedRule[],
  services: readonly MergedRule[],
): readonly MergedRule[] {
  const explicit = new Set(intentions.map(keyOf));
  const implied = services
    .map(
      (rule): MergedRule => ({
        ...rule,
        resource: 'intention',
        impliedBy: rule,
        level: rule.level === 'deny' ? 'deny' : 'read',
      }),
    )
    .filter((rule) => !explicit.has(keyOf(rule)));
  return [...intentions, ...implied];
}

function keyOf({ isPrefix, name, resource }: Rule): string {
  return `${resource}${isPrefix ? '*' : '='}${name}`;
}

/** Omits rules that a more general rule makes redundant. */
function visibilityKeyOf(rules: RuleSet, access: Access, isAllowedByDefault: boolean): string {
  const canRead = (rule: Rule | undefined) =>
    rule === undefined ? isAllowedByDefault : grants(rule.level, access);
  const isOpen = canRead(rules.longestPrefix(''));
  const exceptions = rules.all
    .filter((rule) => !rule.isPrefix || rule.name !== '')
    .filter((rule) => {
      const general = rules.longestPrefix(rule.name, rule.isPrefix ? rule.name.length : undefined);
      return canRead(rule) !== canRead(general);
    })
    .map((rule) => keyOf(rule));
  if (exceptions.length === 0) return isOpen ? 'all' : 'none';
  return hash('sha256', JSON.stringify([isOpen, ...exceptions.sort()]), 'base64').slice(0, 22);
}
