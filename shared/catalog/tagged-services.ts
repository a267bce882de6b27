/**
 * Applies `?tag` to the list of `/v1/catalog/services`. Agents and gateways do this themselves, because Consul's
 * servers cannot. Tags are case-insensitive, as in a lookup of one service.
 */

/** The tags of all instances, by service name. */
export type ServiceTags = Record<string, string[]>;

/** Keeps the services that have every tag, possibly on different instances. */
export function servicesWithTags(listed: ServiceTags, tags: readonly string[]): ServiceTags {
  const wanted = distinct(tags);
  return selected(listed, (name) => {
    const own = new Set(listed[name]?.map((tag) => tag.toLowerCase()));
    return wanted.every((tag) => own.has(tag));
  });
}

/**
 * Builds the filter for a second read, which lists the services that have all tags on one instance. Filters are
 * case-sensitive, so it names each spelling in use.
 *
 * @param candidates the result of `servicesWithTags`
 * @param filter the request's own expression, or ''
 * @returns undefined if the candidates are already the result
 */
export function sameInstanceFilter(
  candidates: ServiceTags,
  tags: readonly string[],
  filter: string,
): string | undefined {
  const wanted = distinct(tags);
  const spellings = Map.groupBy(new Set(Object.values(candidates).flat()), (tag) => tag.toLowerCase());
  if (wanted.length < 2 || spellings.size === 0) return undefined;
  const tests = wanted.map((tag) =>
    spellings
      .get(tag)
      ?.map((spelling) => `${literal(spelling)} in ServiceTags`)
      .join(' or '),
  );
  return [filter, ...tests].flatMap((test) => (test ? `(${test})` : [])).join(' and ');
}

/** Keeps the candidates that the second read lists, with all their tags. */
export function confirmedServices(candidates: ServiceTags, filtered: ServiceTags): ServiceTags {
  return selected(candidates, (name) => Object.hasOwn(filtered, name));
}

function selected(services: ServiceTags, keep: (name: string) => boolean): ServiceTags {
  return Object.fromEntries(Object.entries(services).filter(([name]) => keep(name)));
}

function distinct(tags: readonly string[]): string[] {
  return [...new Set(tags.map((tag) => tag.toLowerCase()))];
}

/** A filter's string ends at the first quote, even after a backslash. */
function literal(text: string): string {
  const escaped = (mark: string) => `\\x${mark.charCodeAt(0).toString(16).padStart(2, '0')}`;
  return `"${text.replace(/[^\w\u0080-\uffff]/g, escaped)}"`;
}
