/** The rule of all fault scenarios: once a client has had wrong answers or errors for a minute, `doctor` must not say that all is well. */

export const BAD_MINUTE_MS = 60_000;
/** A client that sends nothing for longer may have missed a recovery. */
const MAX_IDLE_MS = 15_000;
/** Test clusters have these findings without any fault, so they would satisfy the rule in every scenario. */
const SETUP_FINDINGS =
  /^(?:open-.*|floating-.*|allowed-by-default|bootstrap-left-on|dev-mode|disk-filling|even-servers|hostnames-in-metrics|leaves-on-stop|no-spare-server|readable-tokens|scripts-for-everybody|versions-differ)$/;

/** Runs `doctor` against an agent or gateway, and resolves to its output. Never rejects. */
export type RunDoctor = () => Promise<string>;

/** Consecutive failures of one client. */
interface Streak {
  lastMs: number;
  dueMs: number;
  /** A report without a fault. It breaks the rule only if a later request fails too, because the fault may just have ended. */
  allClear?: { readonly report: string; readonly atMs: number } | undefined;
}

/** Sets no timer, and does nothing but bookkeeping until a client has had a bad minute. */
export class DoctorRule {
  /** The output of each run of `doctor`. */
  readonly reports: string[] = [];
  readonly #nowMs: () => number;
  readonly #streaks = new Map<string, Streak>();
  readonly #violations: string[] = [];

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /**
   * Call when a request starts.
   *
   * @param client names the kind of request and its destination
   * @returns the function that takes its outcome
   */
  begin(client: string, runDoctor: RunDoctor): (isRight: boolean) => void {
    const startMs = this.#nowMs();
    return (isRight) => {
      if (isRight) this.#streaks.delete(client);
      else this.#noteFailure(client, startMs, runDoctor);
    };
  }

  /** For a client in another process, whose request rejects on an error or a wrong answer. */
  observe<T>(client: string, runDoctor: RunDoctor, request: Promise<T>): Promise<T> {
    const end = this.begin(client, runDoctor);
    request.then(
      () => end(true),
      () => end(false),
    );
    return request;
  }

  /** @throws Error with the violations since the last call */
  verify(): void {
    if (this.#violations.length > 0) throw new Error(this.#violations.splice(0).join('\n'));
  }

  #noteFailure(client: string, startMs: number, runDoctor: RunDoctor): void {
    const nowMs = this.#nowMs();
    const known = this.#streaks.get(client);
    const streak: Streak =
      known !== undefined && startMs - known.lastMs <= MAX_IDLE_MS
        ? known
        : { lastMs: nowMs, dueMs: nowMs + BAD_MINUTE_MS };
    this.#streaks.set(client, streak);
    streak.lastMs = nowMs;
    if (streak.allClear !== undefined && startMs >= streak.allClear.atMs) {
      this.#violations.push(
        `doctor finds no fault after a bad minute of ${client}:\n${streak.allClear.report}`,
      );
      streak.allClear = undefined;
    }
    if (nowMs < streak.dueMs) return;
    streak.dueMs = nowMs + BAD_MINUTE_MS;
    void runDoctor().then((report) => {
      this.reports.push(report);
      if (findsNoFault(report)) streak.allClear = { report, atMs: this.#nowMs() };
    });
  }
}

/** Groups requests such as `PUT /v1/kv`, so that successful reads do not hide failing writes. */
export function requestKind(method: string, target: string): string {
  return `${method} ${/^(?:\/v1)?\/[^/?]*/.exec(target)?.[0]}${target.includes('stale') ? '?stale' : ''}`;
}

function findingNames(report: string): string[] {
  return [...new Set(report.match(/^[a-z]+(?:-[a-z]+)+(?=: )/gm))];
}

export function findsNoFault(report: string): boolean {
  const names = findingNames(report);
  return names.length === 0
    ? /^All is well|^No findings.* were not checked/m.test(report)
    : names.every((name) => SETUP_FINDINGS.test(name));
}
