/** The findings about floating services and the links that they depend on. */

import {
  type HostBoundService,
  LINK_FINDING_TEXTS,
  type LinkFinding,
} from '../../../../shared/model/floating.ts';
import { ALIVE, type ClusterFacts, FAILED } from './facts.ts';
import { capped, type FindingKind, reported } from './finding.ts';

export const CHECKS_DISAGREE: FindingKind = {
  name: 'checks-disagree',
  severity: 'problem',
  when: "Floating services' checks fail on one agent and pass on others.",
  remedy:
    "Check the agent's routes, firewall and DNS towards those services. To keep floating services off it, set `host_floating_services = false`.",
  find: (facts) => brokenLinks(facts, 'checks-disagree'),
};

export const GATEWAY_UNREACHABLE = reported('gateway-unreachable', (facts) =>
  brokenLinks(facts, 'gateway-unreachable'),
);

export const LEADER_UNREACHABLE: FindingKind = {
  name: 'leader-unreachable',
  severity: 'problem',
  when: 'An agent is alive in gossip but cannot reach the leader, so its health checks are out of date in the catalog.',
  remedy: "Check the route from the agent to the servers' RPC port, 8300 by default.",
  find: (facts) => brokenLinks(facts, 'leader-unreachable'),
};

export const FLOATING_WITHOUT_ADDRESS: FindingKind = {
  name: 'floating-without-address',
  severity: 'problem',
  when: 'On a multi-machine cluster, a floating service has a port but no address, and resolves to its agent, which its caller has not chosen.',
  remedy: 'Register it with `Address`, or directly at the agent on its own machine.',
  find: (facts) =>
    capped(
      movable(facts).flatMap(({ HasAddress, ID }) =>
        HasAddress ? [] : `service ${JSON.stringify(ID)} has no address`,
      ),
    ),
};

export const FLOATING_LOCALHOST_CHECK: FindingKind = {
  name: 'floating-localhost-check',
  severity: 'problem',
  when: "On a multi-machine cluster, a floating service's check probes localhost on whichever agent it is assigned to.",
  remedy:
    "Point the check at the service's address, or register the service directly at the agent on its own machine.",
  find: (facts) =>
    capped(
      movable(facts).flatMap(({ ID, LocalChecks }) =>
        LocalChecks.map(
          (check) => `check ${JSON.stringify(check)} of service ${JSON.stringify(ID)} probes localhost`,
        ),
      ),
    ),
};

/** Returns the host-bound services, unless all agents share one address. */
function movable({ hostBound = [], members }: ClusterFacts): readonly HostBoundService[] {
  const addresses = members
    .filter(({ Status }) => Status === ALIVE || Status === FAILED)
    .map(({ Addr }) => Addr);
  return new Set(addresses).size > 1 ? hostBound : [];
}

function brokenLinks({ brokenLinks: all = [] }: ClusterFacts, kind: LinkFinding['Kind']): readonly string[] {
  const describe = ({ Checks, Example, Node }: LinkFinding) => {
    const more = Checks > 1 ? ` and ${Checks - 1} more` : '';
    return `${Node}: ${LINK_FINDING_TEXTS[kind]}${Example && ` (${Example}${more})`}`;
  };
  return capped(all.filter(({ Kind }) => Kind === kind).map(describe));
}
