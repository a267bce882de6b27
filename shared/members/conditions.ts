/** Declares the conditions of gateways, for the leader, `doctor`, the web UI and docs/reference/doctor.md. */

import type { GatewayCondition } from '../model/member-report.ts';

const HOUR_MS = 3_600_000;
export const CERTIFICATE_WARNING_MS = 30 * 24 * HOUR_MS;
/** Below the reserve, which keeps a crowded process at seven eighths of its limit or more. */
export const DESCRIPTOR_WARNING_SHARE = 0.8;

export interface Declaration {
  /** A warning concerns services or recommends a setting, and does not change the exit status of `doctor`. */
  readonly severity: 'problem' | 'warning';
  /** The condition as described in docs/reference/doctor.md. */
  readonly when: string;
  readonly remedy: string;
}

const RENEW =
  'Run `proconsul tls renew -machines machines` in the directory that `init` wrote, or `docker compose up` or `helm upgrade`. With another CA, replace the files and send SIGHUP. See docs/operate/rotation.md.';

/** The findings of `doctor` that a gateway can cause. */
export const GATEWAY_FINDINGS = {
  'certificate-ended': {
    severity: 'problem',
    when: 'A certificate that an agent or gateway uses has expired.',
    remedy: `Check the clocks first. ${RENEW}`,
  },
  'certificate-ends': {
    severity: 'problem',
    when: 'A certificate that an agent or gateway uses expires within 30 days.',
    remedy: RENEW,
  },
  'token-rejected': {
    severity: 'problem',
    when: "An agent's `agent`, `default` or `dns` token, or one of a gateway's tokens, does not exist, or an agent's DNS token can read no node.",
    remedy:
      'After a loss of data or a restore, see docs/operate/backups.md. Otherwise create a token. Give it to an agent with `proconsul acl set-agent-token` and in its `acl.tokens`, or restart the gateway with it.',
  },
  'log-lines-lost': {
    severity: 'problem',
    when: 'An agent or gateway has lost log lines in the last five minutes.',
    remedy:
      "Free space on the log's disk, or fix the program that reads its output. Logging resumes by itself.",
  },
  'descriptors-low': {
    severity: 'problem',
    when: 'A server, a gateway or the agent that `doctor` asks uses 80 % of its limit on open files.',
    remedy:
      'Raise the limit: `LimitNOFILE` in systemd, `--ulimit nofile` in Docker, or `prlimit --pid PID --nofile=N` without a restart. If the connections are unexpected, `ss -tn` shows their clients. See docs/operate/request-under-load.md.',
  },
  'gateway-unreachable': {
    severity: 'problem',
    when: 'A gateway cannot reach a live agent. It relays heartbeats through the servers, but its `/v1/agent` lists are incomplete.',
    remedy:
      "Check the route from the gateways to the agent's HTTP port. The affected gateway logs the agent's name. An `auto_encrypt` agent needs `GATEWAY_NODES_AUTO_ENCRYPT=true`.",
  },
  'gateway-missing': {
    severity: 'problem',
    when: 'In the last hour, a gateway stopped reporting without a shutdown, and no new one has replaced it. It has crashed or is cut off, or its token or certificate is rejected.',
    remedy:
      'Start the gateway or a replacement, or run `proconsul doctor` through it, which also checks its clock. If it is gone for good, run `proconsul force-leave -gateway NAME`.',
  },
  'gateway-token-denied': {
    severity: 'warning',
    when: "The queried gateway's token lacks a permission, so it cannot report to the leader. Without any write permission, it cannot retry writes safely either, and some get 502 during an election.",
    remedy:
      'Add `session "gateway" { policy = "write" }` to the policy of its `GATEWAY_TOKEN`. It needs no restart.',
  },
  'agent-never-reached': {
    severity: 'warning',
    when: "A gateway has not reached a live agent since it started, so its `/v1/agent` lists omit that agent's services.",
    remedy:
      "The gateway's log names the agent. Unless it is closed to gateways on purpose, check the gateway's client certificate and the route to the agent's HTTP port.",
  },
  'held-requests': {
    severity: 'warning',
    when: "In the last day, and since the last election, one address had over 200 held requests at a gateway without a limit. They can use up a proxy's connections.",
    remedy:
      "The gateway's log names the address. Set `GATEWAY_MAX_HELD_PER_ADDRESS` to fit that proxy's connection limit.",
  },
} satisfies Record<string, Declaration>;
export type GatewayFinding = keyof typeof GATEWAY_FINDINGS;

export interface Condition {
  /** A gateway repeats a `state` in every report, and reports an `event` when it occurs. The leader observes a `silence`. */
  readonly type: 'state' | 'event' | 'silence';
  /** From the last report. A state also ends when its gateway shuts down. */
  readonly lifetimeMs: number;
  /** Without one, the gateway counts as not checked. */
  readonly finding?: GatewayFinding;
  readonly text: string;
}

const STATE = { type: 'state', lifetimeMs: 30_000 } as const;
const EVENT = { type: 'event', lifetimeMs: 24 * HOUR_MS } as const;

export const GATEWAY_CONDITIONS = {
  'certificate-ended': { ...STATE, finding: 'certificate-ended', text: 'a certificate has expired' },
  'certificate-ends': { ...STATE, finding: 'certificate-ends', text: 'a certificate expires within 30 days' },
  'token-rejected': { ...STATE, finding: 'token-rejected', text: 'the servers reject its GATEWAY_TOKEN' },
  'token-denied': {
    ...STATE,
    finding: 'gateway-token-denied',
    text: 'its GATEWAY_TOKEN lacks session "gateway" write',
  },
  'dns-token-rejected': {
    ...STATE,
    finding: 'token-rejected',
    text: 'the servers reject its GATEWAY_DNS_TOKEN',
  },
  'agent-unreachable': { ...STATE, finding: 'gateway-unreachable', text: 'it cannot reach a live agent' },
  'agent-never-reached': {
    ...STATE,
    finding: 'agent-never-reached',
    text: 'a live agent has never responded to it',
  },
  'certificate-refused': {
    ...STATE,
    finding: 'agent-never-reached',
    text: 'a live agent refuses its client certificate or requires one; set GATEWAY_NODES_CERT and GATEWAY_NODES_KEY',
  },
  'log-lines-lost': { ...STATE, finding: 'log-lines-lost', text: 'log lines were lost' },
  'descriptors-low': {
    ...STATE,
    finding: 'descriptors-low',
    text: 'its file descriptors are nearly used up',
  },
  'held-requests': { ...EVENT, finding: 'held-requests', text: 'it has many held requests from one address' },
  missing: {
    type: 'silence',
    lifetimeMs: HOUR_MS,
    finding: 'gateway-missing',
    text: 'it has stopped reporting',
  },
  lapsed: {
    type: 'silence',
    lifetimeMs: 72 * HOUR_MS,
    text: 'it no longer reports; if it is gone, run `proconsul force-leave -gateway NAME`',
  },
  unreported: {
    type: 'silence',
    lifetimeMs: Number.POSITIVE_INFINITY,
    text: 'the leader has no report from it; run `proconsul doctor` through it',
  },
} satisfies Record<string, Condition>;
export type ConditionKind = keyof typeof GATEWAY_CONDITIONS;

export const CONDITION_KINDS = Object.keys(GATEWAY_CONDITIONS).filter(isConditionKind);

/** @returns undefined for a kind of a later release */
export function conditionOf(kind: string): Condition | undefined {
  return isConditionKind(kind) ? GATEWAY_CONDITIONS[kind] : undefined;
}

export function conditionText({ Kind, Subjects = [] }: GatewayCondition): string {
  const text = conditionOf(Kind)?.text ?? `it reports ${Kind}, which this release does not know`;
  return Subjects.length === 0 ? text : `${text}: ${Subjects.join(', ')}`;
}

function isConditionKind(kind: string): kind is ConditionKind {
  return Object.hasOwn(GATEWAY_CONDITIONS, kind);
}
