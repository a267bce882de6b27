/** The response of an agent to a connection above its per-address limit. */

export const CONNECTION_LIMIT_SETTING = 'limits.http_max_conns_per_client';

/** Consul's whole response body, and the first line of Proconsul's. The status is 429. */
export const TOO_MANY_CONNECTIONS =
  'Your IP is issuing too many concurrent connections, please rate limit your calls\n';

/**
 * In Proconsul's response, where it identifies the limit even for HEAD. Gateways send it too, because an agent of
 * 0.10.0 otherwise resets their connection.
 */
export const CONNECTION_LIMIT_HEADER = 'x-proconsul-connection-limit';
