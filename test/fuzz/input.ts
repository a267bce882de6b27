/** One fuzzer input. */
export interface Input {
  /** A description for failure reports. */
  readonly what: string;
  /**
   * Resolves after a response or timeout.
   *
   * @returns the text of an internal error, or '' for any other outcome
   */
  readonly send: () => Promise<string>;
}
