/** Passes that copy the source's ACL objects, config entries and prepared queries, and delete obsolete copies. */

import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { CHANGED } from '../../cli-runtime/transactions.ts';
import { type Ledger, ledgerName, updateMigration } from '../ledger.ts';
import { type Change, changeLines, newlyUnsupported } from '../plans/changes.ts';
import { type ObjectOptions, type ObjectPlan, planObjects } from '../plans/object-plan.ts';
import { ID_FIELDS } from '../plans/origins.ts';
import type { Contents } from '../sources/contents.ts';
import { contentsOf, OBJECT_PARTS, type Part, type Source } from '../sources/sources.ts';
import { type Refusal, refusalText, write } from '../writes.ts';
import type { PassResult, Task } from './loop.ts';

export interface ObjectRun extends Omit<ObjectOptions, 'isFirst' | 'nowMs'> {
  readonly old: Source;
  readonly client: ApiClient;
  readonly ledger: Ledger;
  readonly io: CliIo;
  readonly details: boolean;
  /** Fences the writes of `-mirror`. */
  readonly importer?: string;
}

export interface Comparison {
  readonly parts: readonly Part[];
  readonly source: Contents;
  readonly target: Contents;
  readonly plan: ObjectPlan;
}

/** A write can enable another: it frees a name, or gives a link its new target. */
const MAX_ROUNDS = 4;
/** Config entries other than intentions are not watched. */
const CONFIG_POLL_MS = 10_000;
/** Until then, the writes of a replaced importer may arrive, and need their ledger entries. */
const HANDOVER_MS = 30_000;

export class ObjectMirror {
  readonly #run: ObjectRun;
  readonly #startMs: number;

  constructor(run: ObjectRun) {
    this.#run = run;
    this.#startMs = run.io.clock.monotonicMs();
  }

  /** Reads both clusters. The plan covers those of `parts` that are in `OBJECT_PARTS`. */
  async compare(parts: readonly Part[], isFirst = false): Promise<Comparison> {
    const { client, old } = this.#run;
    const target = await contentsOf(client, parts, 'this cluster');
    // With ACLs there is at least the anonymous token.
    const readable = parts.filter((part) => part !== 'acl' || target.tokens.length > 0);
    const source = await contentsOf(old, readable, 'the other cluster');
    return { parts, source, target, plan: this.#plan(source, target, isFirst) };
  }

  /** Writes until the target matches the source as it was read. @returns the writes that are still refused */
  async apply({ parts, plan: first, source }: Comparison): Promise<readonly Refusal[]> {
    const objectParts = parts.filter((part) => OBJECT_PARTS.includes(part));
    for (let [plan, round] = [first, 1]; ; round++) {
      const all = [...plan.clearing, ...plan.changes];
      const refusals = await this.#write(plan);
      const isSettled = refusals.length === all.length || all.every(({ kind }) => kind === 'tokens');
      if (isSettled || round === MAX_ROUNDS) return refusals;
      plan = this.#plan(source, await contentsOf(this.#run.client, objectParts, 'this cluster'), false);
    }
  }

  /** @param first the comparison whose notices have been printed */
  task(part: Part, old: ApiClient, first: ObjectPlan): Task {
    let last = first;
    const pass = async (): Promise<PassResult> => {
      const comparison = await this.compare([part]);
      const { plan } = comparison;
      const refusals = await this.apply(comparison);
      const { out } = this.#run.io;
      for (const line of new Set(plan.notices).difference(new Set(last.notices)))
        out(printableLine(`Conflict: ${line}`));
      for (const line of newlyUnsupported(plan.old, last.old)) out(`Left out: ${line}`);
      last = plan;
      return {
        problems: [
          ...problemsOf(plan),
          ...refusals.filter(({ reason }) => reason !== CHANGED).map(refusalText),
        ],
        isPending: refusals.some(({ reason }) => reason === CHANGED),
      };
    };
    return { pass, part, watched: [old], ...(part === 'config' && { maxIdleMs: CONFIG_POLL_MS }) };
  }

  #plan(source: Contents, target: Contents, isFirst: boolean): ObjectPlan {
    const { io, ledger } = this.#run;
    return planObjects(source, target, ledger, { ...this.#run, isFirst, nowMs: io.clock.nowMs() });
  }

  async #write({ changes, clearing, obsolete, records }: ObjectPlan): Promise<readonly Refusal[]> {
    const { client, details, importer, io, ledger } = this.#run;
    const forget = (names: readonly string[]) => ledger.set(names.map((Name) => ({ Name, Value: '' })));
    await ledger.set(records);
    // A name can be used again, so its entry must not outlive the copy.
    const hasId = (name: string) => Object.keys(ID_FIELDS).some((kind) => name.startsWith(`${kind}/`));
    const isHandedOver = io.clock.monotonicMs() - this.#startMs > HANDOVER_MS;
    await forget(obsolete.filter((name) => isHandedOver || !hasId(name)));
    if (importer !== undefined && clearing.length + changes.length > 0)
      await updateMigration(client, { IfImporter: importer });
    const refusals = [...(await write(client, clearing)), ...(await write(client, changes))];
    const refused = new Set(refusals.map(({ change }) => change));
    const isAbsent = (change: Change) => (refused.has(change) ? change.present : change.wanted) === undefined;
    await forget(
      changes
        .filter(isAbsent)
        .map(ledgerName)
        .filter((name) => !hasId(name)),
    );
    if (details) io.out(changeLines(changes.filter((change) => !refused.has(change))));
    return refusals;
  }
}

/** The differences that need an operator. */
export function problemsOf({ conflicts, unknown }: ObjectPlan): string[] {
  return [
    ...conflicts.map((line) => `Conflict: ${line}`),
    ...unknown.map((name) => `Unknown origin: ${name}: delete it if Consul had it, or pass -keep-unknown`),
  ];
}
