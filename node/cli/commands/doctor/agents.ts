/** The findings about agents' membership, catalog records and versions. */

import { someOf } from '../../../../shared/consumers/describe.ts';
import { DESCRIPTOR_WARNING_SHARE } from '../../../../shared/members/conditions.ts';
import { printable } from '../../../cli-runtime/table.ts';
import { FAILED, gauge } from './facts.ts';
import { capped, type FindingKind, perAgent, reported } from './finding.ts';

export const SYNC_REFUSED: FindingKind = {
  name: 'sync-refused',
  severity: 'problem',
  when: "The servers refuse an agent's catalog updates, so its services and health are out of date.",
  remedy:
    "The agent's log names the update and the reason. Unless that is the storage quota, set a valid token with `proconsul acl set-agent-token agent`, or register the service again with one.",
  find: ({ syncRefused = [] }) =>
    capped(syncRefused.map((name) => `${name}: the servers refuse its catalog updates`)),
};

export const CATALOG_MISMATCH: FindingKind = {
  name: 'catalog-mismatch',
  severity: 'problem',
  when: "A node's ID, address or liveness in the catalog disagrees with gossip.",
  remedy:
    "If it persists, check the leader's log and make sure that no two agents share a name or node ID. See docs/operate/recovery.md.",
  find: ({ catalogDrift = [] }) => capped(catalogDrift),
};

export const AGENTS_FAILED: FindingKind = {
  name: 'agents-failed',
  severity: 'problem',
  when: 'Agents have failed and have not come back.',
  remedy:
    'Restart them, or remove them with `proconsul force-leave NAME`. On autoscaled clients, `advertise_reconnect_timeout` removes them automatically.',
  find({ members }) {
    const failed = members.filter(({ Status }) => Status === FAILED).map(({ Name }) => Name);
    const more = failed.length > 5 ? ` and ${failed.length - 5} more` : '';
    return failed.length === 0 ? [] : [`${failed.slice(0, 5).join(', ')}${more} failed`];
  },
};

export const LATE_GOSSIP: FindingKind = {
  name: 'late-gossip',
  severity: 'problem',
  when: 'An agent is missing gossip deadlines and may wrongly mark other members as failed.',
  remedy: 'Check the host for overload, and check that UDP traffic reaches port 8301.',
  find: perAgent(({ self }) => {
    const score = Number(self.Stats.serf_lan?.health_score ?? 0);
    return score >= 2 && `gossip is degraded, with a health score of ${score}`;
  }),
};

export const VERSIONS_DIFFER: FindingKind = {
  name: 'versions-differ',
  severity: 'problem',
  when: 'Agents have different versions, as during an upgrade.',
  remedy: 'Finish the upgrade, servers first: `proconsul upgrade check` shows which agent to upgrade next.',
  find({ versions }) {
    const all = [...Map.groupBy(versions, ({ version }) => version || 'unknown')].map(
      ([version, agents]) => `${version} (${someOf(agents.map(({ node }) => node).sort())})`,
    );
    return all.length < 2 ? [] : [printable(`agents have the versions ${all.sort().join(', ')}`)];
  },
};

export const LOG_LINES_LOST = reported('log-lines-lost', ({ losingLogLines = [] }) =>
  capped(losingLogLines.map((node) => printable(`${node}: log lines were lost`))),
);

export const DESCRIPTORS_LOW = reported(
  'descriptors-low',
  perAgent((agent) => {
    const [open = 0, limit = 0] = [gauge(agent, 'runtime.open_fds'), gauge(agent, 'runtime.max_fds')];
    const isLow = limit > 0 && open >= DESCRIPTOR_WARNING_SHARE * limit;
    return isLow && `${open} of its ${limit} file descriptors are in use`;
  }),
);
