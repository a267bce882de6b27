/** Fisher's exact test, stratified by service, so that a label gets no credit for merely identifying a service. */

/** The instances of one service, with (`inside`) and without a label. */
export interface Stratum {
  readonly inside: number;
  readonly failingInside: number;
  readonly all: number;
  readonly failing: number;
}

/** Below this, Hoeffding's bound replaces the exact sum, whose cost is quadratic in the failures. */
const NEGLIGIBLE = 1e-9;

/** The probability that at least as many failures have the label if they strike at random within each service. */
export function pValue(strata: readonly Stratum[]): number {
  const observed = sum(strata, ({ failingInside }) => failingInside);
  const excess = observed - sum(strata, ({ all, failing, inside }) => (failing * inside) / all);
  if (excess <= 0) return 1;
  const bound = Math.exp(
    (-2 * excess ** 2) / sum(strata, ({ failing, inside }) => Math.min(failing, inside)),
  );
  if (bound < NEGLIGIBLE) return bound;
  let distribution = [1];
  for (const stratum of strata) {
    const most = Math.min(stratum.failing, stratum.inside);
    const next: number[] = Array(distribution.length + most).fill(0);
    for (let count = 0; count <= most; count++) {
      const probability = Math.exp(logProbability({ ...stratum, failingInside: count }));
      if (probability === 0) continue;
      for (const [at, before] of distribution.entries())
        next[at + count] = (next[at + count] ?? 0) + before * probability;
    }
    distribution = next;
  }
  return sum(distribution.slice(observed), (probability) => probability);
}

/** The logarithm of the hypergeometric probability of exactly these counts. */
export function logProbability({ all, failing, failingInside, inside }: Stratum): number {
  return (
    logChoose(inside, failingInside) +
    logChoose(all - inside, failing - failingInside) -
    logChoose(all, failing)
  );
}

export function sum<T>(items: readonly T[], numberOf: (item: T) => number): number {
  return items.reduce((total, item) => total + numberOf(item), 0);
}

function logChoose(n: number, k: number): number {
  return k > n ? Number.NEGATIVE_INFINITY : logFactorial(n) - logFactorial(k) - logFactorial(n - k);
}

/** Grows to the size of the largest service. */
const logFactorials = [0];

function logFactorial(n: number): number {
  for (let at = logFactorials.length; at <= n; at++)
    logFactorials.push((logFactorials[at - 1] ?? 0) + Math.log(at));
  return logFactorials[n] ?? 0;
}
