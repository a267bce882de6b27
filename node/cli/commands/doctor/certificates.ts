/** Findings about the certificates of agents and gateways, and the Connect root. */

import { gatewaysWith } from './client-faults.ts';
import { type ClusterFacts, gauge } from './facts.ts';

const DAY_S = 86_400;
const RENEW =
  'Run `proconsul tls renew -machines machines` in the directory that `init` wrote, or `docker compose up` or `helm upgrade`. With another CA, replace the files and send SIGHUP. See docs/operate/rotation.md.';

export const CERTIFICATE_ENDED = {
  name: 'certificate-ended',
  when: 'A certificate that an agent or gateway uses has expired.',
  remedy: `Check the clocks first. ${RENEW}`,
  find: (facts: ClusterFacts): string[] => [
    ...(facts.expiryErrors ?? []),
    ...secondsLeft(facts, 'agent.tls.cert.expiry').flatMap(([node, leftS]) =>
      leftS <= 0 ? `${node}: a certificate has expired` : [],
    ),
    ...gatewaysWith(facts, 'certificate-ended', 'a certificate has expired'),
  ],
};

export const CERTIFICATE_ENDS = {
  name: 'certificate-ends',
  when: 'A certificate that an agent or gateway uses expires within 30 days.',
  remedy: RENEW,
  find: (facts: ClusterFacts): string[] => [
    ...secondsLeft(facts, 'agent.tls.cert.expiry').flatMap(([node, leftS]) =>
      leftS > 0 && leftS < 30 * DAY_S
        ? `${node}: a certificate expires in ${Math.floor(leftS / DAY_S)} days`
        : [],
    ),
    ...gatewaysWith(facts, 'certificate-ends', 'a certificate expires within 30 days'),
  ],
};

export const CONNECT_ROOT_ENDED = {
  name: 'connect-root-ended',
  when: 'The root of the built-in CA has expired, so services and `auto_encrypt` agents get no certificates.',
  remedy: "The leader normally replaces it within seconds. Check the servers' clocks and the leader's log.",
  find: (facts: ClusterFacts): string[] =>
    secondsLeft(facts, 'mesh.active-root-ca.expiry').flatMap(([node, leftS]) =>
      leftS < 0 ? `${node}: the Connect root has expired` : [],
    ),
};

/** Whether a TLS handshake failed because of either side's validity period. */
export function isExpiryError(message: string): boolean {
  return /certificate has expired|alert certificate expired/.test(message);
}

function secondsLeft({ agents }: ClusterFacts, metric: string): [node: string, leftS: number][] {
  return agents.map((agent) => [
    agent.self.Config.NodeName,
    gauge(agent, metric) ?? Number.POSITIVE_INFINITY,
  ]);
}
