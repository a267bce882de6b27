/** Errors of DNS over HTTPS requests. */

/** An HTTP error response. `message` is sent to the client. */
export class DohError extends Error {
  override readonly name = 'DohError';
  /** 400–599. */
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}
