/**
 * Searches for many planted bugs in one process. Loading and optimizing the product costs more than most searches, so
 * each bug reloads only the modules that it edits and those that import them.
 */

import { registerHooks, stripTypeScriptTypes } from 'node:module';
import { applyEdits, type Edit, requireMatches, urlOf } from './bugs.ts';

interface PlantedBug {
  readonly name: string;
  readonly caughtBy: RegExp;
  readonly edits: readonly Edit[];
}

export interface Finding {
  /** Such as `seed 7`. */
  readonly where: string;
  readonly violation: string;
}

const QUERY = '?bug=';
/** The URLs of the modules that import each module. */
const importers = new Map<string, Set<string>>();
let planted: { readonly bug: PlantedBug; readonly reloaded: ReadonlySet<string> } | undefined;

/**
 * Prints one line for each bug, and sets the exit code to 1 if one is missed or shows as an unexpected violation.
 * Call it once, before the product is imported.
 *
 * @param load imports the simulator with `import()`
 * @param search runs the simulator, which has that bug and no other, until the first violation
 */
export async function searchBugs<Bug extends PlantedBug, Simulator>(
  bugs: readonly Bug[],
  load: () => Promise<Simulator>,
  search: (simulator: Simulator, bug: Bug) => Promise<Finding | undefined>,
): Promise<void> {
  registerReloading();
  await load();
  for (const bug of bugs) {
    const startSeconds = cpuSeconds();
    requireMatches(bug);
    planted = { bug, reloaded: dependentsOf(bug.edits) };
    const finding = await search(await load(), bug);
    const isCaught = finding !== undefined && bug.caughtBy.test(finding.violation);
    if (!isCaught) process.exitCode = 1;
    const found = finding
      ? `${finding.where}: ${finding.violation.replaceAll('\n', ' ').slice(0, 200)}`
      : 'no violation';
    const seconds = (cpuSeconds() - startSeconds).toFixed(1);
    console.log(`${isCaught ? 'caught' : 'MISSED'} ${bug.name} in ${seconds} s, ${found}`);
  }
}

/** A query in its URL gives a module a new instance. */
function registerReloading(): void {
  const resolved = new Map<string, string>();
  const stripped = new Map<string, string>();
  registerHooks({
    resolve(specifier, context, nextResolve) {
      if (!specifier.endsWith('.ts')) return nextResolve(specifier, context);
      const parent = withoutQuery(context.parentURL ?? '');
      const key = `${parent} ${specifier}`;
      const url = resolved.get(key) ?? nextResolve(specifier, context).url;
      resolved.set(key, url);
      importers.set(url, (importers.get(url) ?? new Set<string>()).add(parent));
      const query = planted?.reloaded.has(url) ? QUERY + planted.bug.name : '';
      return { url: url + query, format: 'module-typescript', shortCircuit: true };
    },
    load(url, context, nextLoad) {
      if (planted === undefined || !url.includes(QUERY)) return nextLoad(url, context);
      const file = withoutQuery(url);
      const edited = applyEdits(planted.bug.edits, file, nextLoad(file, context).source);
      // Node's compile cache is keyed by URL, and would strip each copy again.
      const source = stripped.get(edited) ?? stripTypeScriptTypes(edited);
      stripped.set(edited, source);
      return { format: 'module', source };
    },
  });
}

/** The edited modules, and all that import them directly or indirectly. */
function dependentsOf(edits: readonly Edit[]): ReadonlySet<string> {
  const urls = new Set(edits.map(urlOf));
  for (const url of urls) for (const importer of importers.get(url) ?? []) urls.add(importer);
  return urls;
}

function withoutQuery(url: string): string {
  return url.split(QUERY)[0] ?? url;
}

function cpuSeconds(): number {
  const { system, user } = process.cpuUsage();
  return (system + user) / 1e6;
}
