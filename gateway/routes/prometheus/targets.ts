/** Converts service instances to Prometheus targets with the labels of `consul_sd_configs`. */

import type { InstanceSummary } from '../../../shared/catalog/instance-lists.ts';
import { discoveredName, originalTarget, targetText } from '../../../shared/instances/prometheus-target.ts';
import { isMaintenanceCheck } from '../../../shared/model/instance-state.ts';

/** One element of an `http_sd_configs` response. */
export interface TargetGroup {
  readonly targets: readonly [string];
  readonly labels: Readonly<Record<string, string>>;
}

const PREFIX = '__meta_consul_';

/**
 * Returns one group per instance, because their labels differ.
 *
 * @param datacenter the requested datacenter; '' uses each node's
 * @param separator joins and encloses the tags, so that relabel rules are independent of a tag's position
 * @param hasMetaLabels adds Meta as target labels, and restores what `apply` read from a `file_sd` file
 * @param portName in lower case. Makes this one of `Ports` the target, and omits the instances that lack it
 */
export function targetsOf(
  service: string,
  entries: readonly InstanceSummary[],
  datacenter: string,
  separator: string,
  hasMetaLabels = false,
  portName = '',
): TargetGroup[] {
  return entries.flatMap((entry): TargetGroup | [] => {
    const { Node: node, Service: instance } = entry;
    const port = portOf(instance, portName);
    if (port === undefined) return [];
    const labels: Record<string, string> = {
      [`${PREFIX}address`]: node.Address,
      [`${PREFIX}dc`]: datacenter === '' ? node.Datacenter : datacenter,
      [`${PREFIX}health`]: aggregatedStatus(entry),
      [`${PREFIX}node`]: node.Node,
      [`${PREFIX}service`]: service,
      [`${PREFIX}service_address`]: instance.Address,
      [`${PREFIX}service_id`]: instance.ID,
      [`${PREFIX}service_port`]: String(port),
      [`${PREFIX}tags`]: separator + (instance.Tags ?? []).join(separator) + separator,
    };
    addAll(labels, `${PREFIX}metadata_`, node.Meta);
    addAll(labels, `${PREFIX}service_metadata_`, instance.Meta);
    addAll(labels, `${PREFIX}tagged_address_`, node.TaggedAddresses);
    const address = targetText(instance.Address || node.Address, port);
    if (!hasMetaLabels) return { targets: [address], labels };
    const original = originalTarget(instance.Meta ?? {}, instance.Tags ?? []);
    const target = portName === '' ? (original.target ?? address) : address;
    return { targets: [target], labels: { ...original.labels, ...labels } };
  });
}

/** @param name in lower case; '' for the default port */
export function portOf({ Port, Ports }: InstanceSummary['Service'], name: string): number | undefined {
  return name === '' ? (Port ?? 0) : Ports?.find(({ Name }) => Name.toLowerCase() === name)?.Port;
}

/** Returns `maintenance` if it applies, otherwise the worst check status. */
function aggregatedStatus({ Checks: checks }: InstanceSummary): string {
  if (checks.some(isMaintenanceCheck)) return 'maintenance';
  const statuses = checks.map(({ Status }) => Status);
  return ['critical', 'warning'].find((status) => statuses.some((each) => each === status)) ?? 'passing';
}

function addAll(
  labels: Record<string, string>,
  prefix: string,
  values: Readonly<Record<string, string>> | null,
) {
  for (const [key, value] of Object.entries(values ?? {})) labels[prefix + discoveredName(key)] = value;
}
