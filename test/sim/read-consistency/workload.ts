/** The seeded workload. A step fills the caches with some reads, changes the state, and verifies the same reads. */

import { type Random, shuffle, sleep } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { REVOCATION_MS } from '../secured/teams.ts';
import { Changes, READER } from './changes.ts';
import { type Deployment, GATEWAY, uncachedReads } from './deployment.ts';
import { type Disturbance, Oracle } from './oracle.ts';
import { describe, isContinuous, type Reader, readersOf, type Subject } from './readers.ts';
import {
  apiTemplates,
  DNS_TEMPLATES,
  GATEWAY_TEMPLATES,
  LARGE_READ,
  type Read,
  type Template,
} from './reads.ts';

const API_READS_PER_STEP = 5;
const DNS_READS_PER_STEP = 8;
const CHANGES_PER_STEP = 6;
/** The caches for frequent reads admit the third, and serve it from the next. */
const FILLING_ROUNDS = 5;
const FEED_REFRESH_MS = 60_000;
/** Needs no permission. An agent ignores a deleted token there, but a gateway refuses it for all of `/v1/agent`. */
const AGENT_ROOTS = '/v1/agent/connect/ca/roots';

/** A sequence of steps, usually around a fault. */
export type Episode = (workload: Workload) => Promise<void>;

export interface WorkloadOptions {
  readonly seed: number;
  /** Leaves out the readers whose description does not match. */
  readonly focus: RegExp | undefined;
  readonly log: ((line: string) => void) | undefined;
}

export interface Step {
  /** Runs when the caches are full. Default: random changes. */
  readonly act?: (changeState: () => Promise<void>) => Promise<Disturbance>;
  readonly subjects?: readonly Subject[];
  readonly includes?: (reader: Reader) => boolean;
}

/** The episodes that need no control over links or time. */
export const PLAIN_EPISODES: Readonly<Record<string, Episode>> = {
  changes: (workload) => workload.step(),

  permissions: changingPermissions(false),

  async restore(workload) {
    const archive = await workload.deployment.save();
    const subjects = workload.deal();
    await workload.step({ subjects });
    await workload.step({
      subjects,
      act: async () => {
        await workload.deployment.restore(archive);
        const installed = workload.after(REVOCATION_MS);
        return { recovered: () => installed };
      },
    });
  },
};

/**
 * An index covers the data, not the permission to read it. A waiting blocking query therefore does not return, and an
 * open stream catches up with its feed's next refresh.
 */
export function changingPermissions(waitsForStreams: boolean): Episode {
  return (workload) =>
    workload.step({
      subjects: workload.deal(0.8),
      includes: ({ mode, subject }) =>
        subject.token !== READER || !isContinuous(mode) || (waitsForStreams && mode.startsWith('streamed')),
      act: async () => {
        await workload.changes.changePermissions();
        return {
          recovered: ({ mode, subject }) =>
            subject.token === READER
              ? workload.after(isContinuous(mode) ? FEED_REFRESH_MS : REVOCATION_MS)
              : undefined,
        };
      },
    });
}

export class Workload {
  readonly deployment: Deployment;
  readonly random: Random;
  readonly changes: Changes;
  readonly oracle: Oracle;
  readonly trace: (line: string) => void;
  readonly #focus: RegExp | undefined;
  #api = new Deck([]);
  #cached = new Deck([]);
  readonly #dns = new Deck(DNS_TEMPLATES);

  static async start(deployment: Deployment, options: WorkloadOptions): Promise<Workload> {
    const workload = new Workload(deployment, options);
    await workload.changes.populate();
    await workload.after(REVOCATION_MS / 4);
    const templates = await apiTemplates(
      uncachedReads(deployment, deployment.managementToken),
      workload.changes.ids,
    );
    workload.#api = new Deck(templates);
    const isCached = (read: Read) => read.kind === 'api' && read.operation.query.includes('cached');
    workload.#cached = new Deck(templates.filter((template) => isCached(template(workload.random))));
    return workload;
  }

  private constructor(deployment: Deployment, { focus, log, seed }: WorkloadOptions) {
    this.deployment = deployment;
    this.random = new SeededRandom(seed);
    this.trace = (line) => log?.(`${deployment.clock.monotonicMs().toFixed(0)} TEST ${line}`);
    this.changes = new Changes(deployment, this.random, this.trace);
    this.oracle = new Oracle(deployment);
    this.#focus = focus;
  }

  /** Whether every operation and kind of name has been dealt. */
  get hasCoveredAll(): boolean {
    return this.#api.hasDealtAll && this.#dns.hasDealtAll;
  }

  after(ms: number): Promise<void> {
    return sleep(this.deployment.clock, ms);
  }

  /** @param restrictedShare the share of reads that use the token with changing permissions */
  deal(restrictedShare = 0.2): Subject[] {
    const { deployment, random } = this;
    const templates = [
      ...this.#api.deal(API_READS_PER_STEP, random),
      ...this.#cached.deal(1, random),
      ...this.#dns.deal(DNS_READS_PER_STEP, random),
      ...GATEWAY_TEMPLATES,
    ];
    return [...templates.map((template) => template(random)), LARGE_READ].map((read) => ({
      read,
      token:
        random.next() < restrictedShare && !read.target.startsWith(AGENT_ROOTS)
          ? READER
          : deployment.managementToken,
      isFrequent: random.next() < 0.7,
      acceptsGzip: random.next() < 0.5,
    }));
  }

  /** @throws Violation */
  async step({ act, includes = () => true, subjects = this.deal() }: Step = {}): Promise<void> {
    const stop = new AbortController();
    try {
      const readers = subjects
        .flatMap((subject) => readersOf(this.deployment, subject, stop.signal))
        .filter((reader) => includes(reader) && this.#focus?.test(describe(reader)) !== false);
      await Promise.all(readers.map(fill));
      const leader = await this.deployment.leader();
      const changeState = () => this.#changeState(readers);
      const disturbance = await (act?.(changeState) ?? changeState().then(() => ({})));
      this.trace(`verifying ${readers.length} readers`);
      await this.oracle.verify(readers, leader, disturbance);
    } finally {
      stop.abort();
    }
  }

  /** Keeps reads in flight at the gateway, which later ones must not join. */
  async #changeState(readers: readonly Reader[]): Promise<void> {
    const racing = readers.filter(({ mode, via }) => via === GATEWAY && mode === 'default');
    for (let left = CHANGES_PER_STEP; left > 0; left--) {
      if (left <= 2) for (const reader of racing) void reader.observe();
      await this.changes.changeState();
    }
  }
}

async function fill({ mode, observe, subject }: Reader): Promise<void> {
  const rounds = subject.isFrequent && !isContinuous(mode) ? FILLING_ROUNDS : 1;
  for (let round = 0; round < rounds; round++) await observe();
}

/** Deals every template once, in random order, before it deals any again. */
class Deck {
  hasDealtAll = false;
  readonly #templates: readonly Template[];
  #left: Template[] = [];

  constructor(templates: readonly Template[]) {
    this.#templates = templates;
  }

  deal(count: number, random: Random): Template[] {
    if (this.#left.length === 0) this.#left = shuffle(random, [...this.#templates]);
    const dealt = this.#left.splice(0, count);
    this.hasDealtAll ||= this.#left.length === 0;
    return dealt;
  }
}
