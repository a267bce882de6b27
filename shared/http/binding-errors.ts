/** The errors that the `fetch` of a Cloudflare VPC binding throws, with messages such as `ProxyError: dns_error`. */

/** The codes after which no request was sent, each with its remedy. Any other code leaves the outcome unknown. */
const UNSENT: ReadonlyMap<string, string> = new Map([
  ['connection_refused', 'Check that the agent runs, and listens on this address.'],
  ['connection_timeout', "Check the firewall between cloudflared's machine and the agent."],
  ['destination_unavailable', 'Check that cloudflared runs.'],
  ['destination_not_found', 'Check that cloudflared runs, and that the binding names its tunnel.'],
  ['destination_ip_prohibited', "Check the binding's routes."],
  ['destination_ip_unroutable', "Check the binding's routes."],
  ['dns_error', 'Check the host name, and that cloudflared 2025.7.0 or later connects over QUIC.'],
  ['dns_timeout', "Check the resolver of cloudflared's machine."],
  ['http_request_denied', "Check the account's network policies."],
  [
    'tls_certificate_error',
    'A binding trusts no private CA: use plain HTTP or a publicly trusted certificate.',
  ],
  ['connection_limit_reached', "Cloudflare's limit on connections has been reached."],
  ['rate_limited', "Cloudflare's limit on new connections has been reached."],
]);

export const BINDING_ERROR = 'ProxyError: ';

export interface UnsentRequest {
  readonly remedy: string;
  /** The destination itself may be healthy. */
  readonly isPlatformLimit: boolean;
}

/** @returns undefined unless the message proves that the request was not sent */
export function unsentByBinding(message: string): UnsentRequest | undefined {
  const [code = ''] = message.startsWith(BINDING_ERROR)
    ? message.slice(BINDING_ERROR.length).split(/\W/, 1)
    : [];
  const remedy = UNSENT.get(code);
  return remedy === undefined ? undefined : { remedy, isPlatformLimit: code.includes('limit') };
}
