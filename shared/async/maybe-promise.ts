/** Combinators for values that may be promises. They stay synchronous whenever possible. */

/** A result that is usually available synchronously, where allocating a promise would dominate the cost. */
export type MaybePromise<T> = T | Promise<T>;

export function isPromise<T>(value: MaybePromise<T>): value is Promise<T> {
  return value instanceof Promise;
}

/** Calls `next` with the value, synchronously unless it is a promise. Errors propagate. */
export function chain<T, R>(value: MaybePromise<T>, next: (value: T) => MaybePromise<R>): MaybePromise<R> {
  return isPromise(value) ? value.then(next) : next(value);
}

/** Runs `attempt` and passes any exception or rejection to `recover`. */
export function catchMaybe<T>(
  attempt: () => MaybePromise<T>,
  recover: (thrown: unknown) => MaybePromise<T>,
): MaybePromise<T> {
  try {
    const value = attempt();
    return isPromise(value) ? value.catch(recover) : value;
  } catch (thrown) {
    return recover(thrown);
  }
}

/** Calls `next` with all values, synchronously unless one is a promise. */
export function chainAll<T, R>(
  values: readonly MaybePromise<T>[],
  next: (values: readonly T[]) => R,
): MaybePromise<R> {
  const here: T[] = [];
  for (const value of values) {
    if (isPromise(value)) return Promise.all(values).then(next);
    here.push(value);
  }
  return next(here);
}
