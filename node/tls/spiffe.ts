/** The SPIFFE IDs in service certificates. */

const SERVICE_ID = /^spiffe:\/\/[^/]+(?:\/ap\/default)?\/ns\/default\/dc\/[^/]+\/svc\/([^/?#]+)$/;

/** Escaped like a Go URL path, because Consul's SDK compares the text. A slash stays escaped, to remain one segment. */
export function serviceUri(clusterId: string, datacenter: string, service: string): string {
  const segment = encodeURI(service).replace(
    /[/?#!'()*]/g,
    (c) => `%${c.charCodeAt(0).toString(16).toUpperCase()}`,
  );
  return `spiffe://${clusterId}.consul/ns/default/dc/${datacenter}/svc/${segment}`;
}

/** @returns undefined unless the URI identifies a service */
export function serviceOfUri(uri: string): string | undefined {
  const escaped = SERVICE_ID.exec(uri)?.[1];
  try {
    return escaped && decodeURIComponent(escaped);
  } catch {
    // A malformed escape identifies nothing.
    return undefined;
  }
}

/**
 * Whether a certificate belongs to a service. The built-in CA also signs agents' certificates, so a valid chain
 * does not prove that a peer is an agent.
 */
export function isServiceCertificate(subjectAltName: string | undefined): boolean {
  return /\.consul\/ns\/default\/dc\/[^/]+\/svc\//.test(subjectAltName ?? '');
}
