/**
 * The gateway as a Cloudflare Workers module. Its `GATEWAY_*` settings come from the bindings.
 *
 * @example
 * export { default } from 'proconsul/worker';
 */
declare const worker: {
  fetch(
    request: Request,
    bindings: object,
    context: { waitUntil(promise: Promise<unknown>): void },
  ): Response | Promise<Response>;
};

export default worker;
