/** The response of an agent to a connection above its per-address limit. */

export const CONNECTION_LIMIT_SETTING = 'limits.http_max_conns_per_client';

/** Consul's whole response body, and the first line of Proconsul's. The status is 429. */
export const TOO_MANY_CONNECTIONS =
  'Your IP is issuing too many concurrent connections, please rate limit your calls\n';

/**
 * In Proconsul's response, where it identifies the limit even for HEAD. In a gateway's request, it asks for that
 * response: gateways up to 0.8.0 try another agent only after a reset.
 */
export const CONNECTION_LIMIT_HEADER = 'x-proconsul-connection-limit';
