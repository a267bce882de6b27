/** The definitions of an agent's own services, and the versions that check-and-set compares. */

import { hash } from 'node:crypto';
import { ConsulError, serviceModified } from '../../../shared/errors.ts';
import { fileForm, ownerOf } from '../../../shared/instances/canonical-definition.ts';
import { healthSummary, storedDefinition } from '../../../shared/instances/stored-definition.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { LocalState, ServiceRecord } from './local-state.ts';

/** Returns undefined for an unknown or floating service, and for a sidecar. */
export function ownDefinition(
  state: LocalState,
  nodeName: string,
  id: string,
): InstanceDefinition | undefined {
  const record = state.service(id);
  if (record === undefined || record.floating !== undefined || record.isSidecar) return undefined;
  const withChecks = ({ service }: ServiceRecord) => ({
    service,
    checks: state.checkIdsOf(service.ID).flatMap((checkId) => state.check(checkId) ?? []),
  });
  const main = withChecks(record);
  const sidecar = state.service(sidecarIdOf(id));
  const Definition = storedDefinition(main, sidecar?.isSidecar ? withChecks(sidecar) : undefined);
  // Local state has no index, so a 48-bit content hash serves as the version.
  const digest = hash('sha256', JSON.stringify([fileForm(Definition), ownerOf(Definition)]), 'buffer');
  return {
    Node: nodeName,
    Source: record.source,
    Version: record.source === 'file' ? 0 : digest.readUIntBE(0, 6) + 1,
    ...healthSummary(main.checks.map(({ check }) => check)),
    IsRedacted: false,
    Definition,
  };
}

/** @throws ConsulError 409 unless the service was registered through the API and has this version */
export function requireVersion(own: InstanceDefinition | undefined, version: number): void {
  if (own?.Source === 'file')
    throw new ConsulError(
      'conflict',
      409,
      `The service is defined in a configuration file of agent ${own.Node}`,
    );
  if (own?.Version !== version) throw serviceModified();
}
