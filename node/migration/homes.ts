/** The steps of moving a prefix: a request by `move`, which the importer completes or cancels. */

import { type Home, homeOf, type KeyHome } from '../../shared/model/migration.ts';

export const isMoving = ({ Home: home }: KeyHome) => home === 'to-consul' || home === 'to-proconsul';

/** Marks everything under `prefix` that is not yet at `target`. No other move may be under way. */
export function requested(
  homes: readonly KeyHome[],
  prefix: string,
  target: 'consul' | 'proconsul',
): KeyHome[] {
  const own = { Prefix: prefix, Home: homeOf(homes, prefix).Home };
  return [...homes.filter(({ Prefix }) => Prefix !== prefix), own].map((rule) =>
    rule.Prefix.startsWith(prefix) && rule.Home !== target ? { ...rule, Home: `to-${target}` } : rule,
  );
}

export const completed = (homes: readonly KeyHome[]) =>
  resolved(homes, { 'to-consul': 'consul', 'to-proconsul': 'proconsul' });

export const cancelled = (homes: readonly KeyHome[]) =>
  resolved(homes, { 'to-consul': 'proconsul', 'to-proconsul': 'consul' });

/** Also drops the rules that a shorter prefix implies. The rule for '' stays, as the mark of a migration. */
function resolved(homes: readonly KeyHome[], outcomes: Partial<Record<Home, Home>>): KeyHome[] {
  const all = homes.map((rule) => ({ ...rule, Home: outcomes[rule.Home] ?? rule.Home }));
  const isNeeded = (rule: KeyHome) => {
    const others = all.filter((other) => other !== rule);
    return rule.Prefix === '' || homeOf(others, rule.Prefix).Home !== rule.Home;
  };
  return all.filter(isNeeded).sort((a, b) => (a.Prefix < b.Prefix ? -1 : 1));
}
