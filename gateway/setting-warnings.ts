/** Finds the settings that were given but cannot take effect, so that the gateway can say so at start. */

import { DNS_SETTINGS } from '../shared/dns/config.ts';
import { leavesOf, readTree, valueIn } from '../shared/model/read-tree.ts';
import {
  findSetting,
  type GatewaySettings,
  givenSettings,
  SCOPE_LIMITS,
  suggestionFor,
  type Variables,
} from './settings.ts';

/** `worker` is `proconsul/worker`, and `workers library` is `createGateway` on the same platform. */
export type Deployment = 'standalone' | 'library' | 'workers library' | 'worker';

/** @returns why a setting has no effect, or false if it has one */
type Obstacle = (settings: GatewaySettings, deployment: Deployment) => string | false;

const needsSharedWork: Obstacle = (_, deployment) =>
  deployment.startsWith('worker') && 'on Workers, requests share no connections or pending reads';
const needsHttps: Obstacle = ({ nodes }) =>
  !nodes.some((url) => url.startsWith('https:')) &&
  'GATEWAY_NODES has no https:// URL, so connections to agents are not encrypted';
const needsDnsListener: Obstacle = ({ dnsListen }, deployment) =>
  (deployment !== 'standalone' || dnsListen === 'none') &&
  'the gateway has no DNS listener (GATEWAY_DNS_LISTEN)';
const needsRecursors: Obstacle = (settings, deployment) =>
  needsDnsListener(settings, deployment) ||
  (settings.dnsRecursors.length === 0 && 'GATEWAY_DNS_RECURSORS is not set');

const OBSTACLES: { readonly [Key in keyof GatewaySettings]?: Obstacle } = {
  nodesCaPath: needsHttps,
  nodesCertPath: needsHttps,
  nodesKeyPath: needsHttps,
  nodesTlsNames: needsHttps,
  nodesAutoEncrypt: (settings, deployment) =>
    needsHttps(settings, deployment) || (!settings.discovery && 'GATEWAY_DISCOVERY is off'),
  telemetryEndpoint: (_, deployment) =>
    deployment === 'worker' && 'mount the gateway in a Worker that registers an OpenTelemetry SDK',
  maxBlockingQueries: needsSharedWork,
  maxHeldPerAddress: needsSharedWork,
  maxViews: needsSharedWork,
  consumerReportIntervalMs: (_, deployment) =>
    deployment.startsWith('worker') && 'on Workers, the agents count the lookups that reach them',
  drainMs: (_, deployment) => deployment === 'worker' && 'the platform stops a Worker',
  dnsToken: needsDnsListener,
  dnsRecursors: needsDnsListener,
  accessLogPath: ({ accessLog }) => accessLog === 'off' && 'GATEWAY_ACCESS_LOG is off',
};

/** By key of `dns_config`. */
const DNS_OBSTACLES: Readonly<Record<string, Obstacle>> = {
  udp_answer_limit: needsDnsListener,
  recursor_strategy: needsRecursors,
  recursor_timeout: needsRecursors,
  // The resolver reports the opposite case, `always` without a locality.
  locality_aware_lookup: ({ dns, localityRegion, localityZone }) =>
    dns.localityAwareLookup === 'off' &&
    localityRegion + localityZone !== '' &&
    'GATEWAY_LOCALITY_ZONE and GATEWAY_LOCALITY_REGION turn it on',
};

/**
 * Matches `NAME=VALUE` of what Kubernetes sets for each Service, and Docker for each link. These begin with `GATEWAY_` if
 * the name of the Service or link does.
 */
const INJECTED =
  /^[^=]*_(?:SERVICE_HOST=|SERVICE_PORT[_=]|PORT=(?:tcp|udp|sctp):|PORT_\d+_(?:TCP|UDP|SCTP)[_=]|NAME=\/|ENV_)/;

/** @param settings the result of `parseSettings` for these variables and arguments */
export function settingWarnings(
  settings: GatewaySettings,
  deployment: Deployment,
  variables: Variables,
  args: readonly string[] = [],
): string[] {
  const warning = (name: string, reason: string | false | undefined) =>
    reason ? [`${name} has no effect: ${reason}`] : [];
  const unknown = Object.entries(variables)
    .filter(([name, value]) => name.startsWith('GATEWAY_') && value && !INJECTED.test(`${name}=${value}`))
    .filter(([name]) => findSetting(name) === undefined)
    .flatMap(([name]) => warning(name, `there is no such setting.${suggestionFor(name)}`));
  const obstructed = givenSettings(variables, args).flatMap(({ key, scope, source, value }) => {
    // The library refuses a setting outside its scope.
    const isOutOfScope = scope !== 'all' && (scope === 'worker') !== (deployment === 'worker');
    const reason = isOutOfScope ? `it ${SCOPE_LIMITS[scope]}` : OBSTACLES[key]?.(settings, deployment);
    if (key !== 'dns') return warning(source, reason);
    const { tree } = readTree(DNS_SETTINGS, JSON.parse(value));
    return leavesOf(DNS_SETTINGS)
      .filter((leaf) => (valueIn(tree, leaf.key) ?? null) !== null)
      .flatMap(({ key: name, shape }) =>
        warning(
          `${name} in ${source}`,
          shape.notes.withoutEffect ?? DNS_OBSTACLES[name]?.(settings, deployment),
        ),
      );
  });
  return [...unknown, ...obstructed];
}
