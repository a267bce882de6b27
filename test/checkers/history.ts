/** A recorded client operation with its invocation and response times. */

/** Times are on one clock, in any unit, and only compared: an operation that ends before another starts precedes it. */
export interface Operation<I, O> {
  readonly client: number;
  readonly key: string;
  readonly input: I;
  /**
   * Undefined if the outcome is unknown: the operation may take effect at any time after `start`, or never.
   */
  readonly output: O | undefined;
  readonly start: number;
  /** Infinity when unknown. */
  readonly end: number;
}
