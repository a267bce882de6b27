/**
 * How the site indexes the manual and ranks its sections.
 *
 * VitePress sends these functions to the browser as source text, so those that run there may refer to nothing outside
 * themselves.
 */

import { readFileSync } from 'node:fs';
import type { DefaultTheme } from 'vitepress';

interface Section {
  readonly id: string;
  readonly title: string;
  /** The enclosing headings. */
  readonly titles: readonly string[];
  readonly text: string;
}

const home = readFileSync(new URL('../README.md', import.meta.url), 'utf8');
const descriptions = [...home.matchAll(/\(([\w/-]+)\.md\): (.*)/g)];

export const miniSearch = {
  options: {
    fields: ['title', 'titles', 'text'],
    storeFields: ['title', 'titles'],
    extractField,
    tokenize,
    processTerm,
  },
  searchOptions: {
    // MiniSearch multiplies a score by the number of matched terms. Unlike AND, this tolerates a word that the manual lacks.
    combineWith: 'OR',
    boost: { title: 4, titles: 1.5, text: 1 },
    bm25: { k: 1.2, b: 0.5, d: 0.5 },
    // Only the last word can be unfinished.
    prefix: (_term, position, terms) => position === terms.length - 1,
    // A short word or a status code with one changed character is another word, not a typo.
    fuzzy: (term) => (term.length > 5 ? 0.2 : false),
    weights: { prefix: 0.2, fuzzy: 0.2 },
    // The whole name of a flag or setting outweighs its parts.
    boostTerm: (term) => (/^-|_/.test(term) ? 8 : 1),
    boostDocument,
  },
} satisfies DefaultTheme.LocalSearchOptions['miniSearch'];

/** Adds a page's description on the home page to its title, for matching and display. Runs only in the build. */
function extractField(section: Section, field: string) {
  if (field !== 'title' || section.titles.length > 0) return section[field as keyof Section];
  const description = descriptions.find(([, page]) => section.id.includes(`/${page}.html#`))?.[2];
  return description ? `${section.title}: ${description.replaceAll('`', '')}` : section.title;
}

/** The words of a text. A name such as `leave_on_terminate` or `-data-dir` counts as a whole, and as its parts. */
function tokenize(text: string): string[] {
  const prose = text.replace(/&#?\w+;|n['’]t\b/g, ' ').replace(/\b(?:log|sign)[ -](?:in|on)\b/gi, '$& login');
  const words = prose.match(/-?[\p{L}\p{N}]+(?:[_-][\p{L}\p{N}]+)*/gu) ?? [];
  return words.flatMap((word) => [
    ...new Set([word, word.replace(/^-/, ''), ...(word.match(/[^_-]+/g) ?? [])]),
  ]);
}

/**
 * Drops stop words, and reduces other words to a stem. The search box highlights stems, so they are prefixes where possible.
 *
 * @param field undefined for a word of the query, which is also looked up under the manual's term for it
 */
function processTerm(term: string, field?: string): string[] {
  const stopWords =
    /^(an?|the|i|me|my|we|our|you|your|its?|s|this|that|there|is|are|was|be|do|does|did|can|should|need|want|ha(s|ve)|how|much|many|what|why|when|where|which|to|of|in|on|at|for|from|with|by|as|and|or|if)$/;
  const synonyms = Object.entries({
    lost: /^(forg[eo]t|forgotten|lose)$/,
    remove: /^delete$/,
    delete: /^remove$/,
    deregister: /^unregister$/,
    alert: /^notif(y|ied|ications?)$/,
    tls: /^ssl$/,
    kubernetes: /^k8s$/,
    machine: /^(computer|vm)$/,
    token: /^password$/,
  });
  const stem = (word: string) =>
    word
      .replace(/(?<=.{3})ie[sd]$/, 'y')
      .replace(/(?<=.{2}[^su])(?<!http)s$/, '')
      .replace(/(?<=.{3})(ing|ed|ion)$/, '')
      .replace(/(?<=.{3})e$/, '')
      .replace(/(?<=.{2})([^ls])\1$/, '$1');

  const word = term.toLowerCase();
  if (stopWords.test(word)) return [];
  const preferred = synonyms.flatMap(([name, others]) => (!field && others.test(word) ? name : []));
  return [...preferred, word].map((each) => (/[\d_-]/.test(each) ? each : stem(each)));
}

/** Prefers the pages that explain a task, except that the name of a flag or setting leads to its definition. */
function boostDocument(id: string, term: string): number {
  const isName = /^-|_/.test(term);
  if (isName && /\/reference\/(configuration|gateway-settings)\./.test(id)) return 4;
  if (/\/reference\/[^/]+$/.test(id)) return isName ? 1 : 0.5;
  // The home page repeats every title.
  if (/\/internals\/[^/]+$|\/#/.test(id)) return 0.4;
  return /\/start\/[^/]+$/.test(id) ? 1.3 : 1;
}
