/** Starts and ends a node's maintenance. */

import { useState } from 'preact/hooks';
import { NODE_MAINTENANCE_ID } from '../../../shared/model/instance-state.ts';
import { explainTimedRefusal, maintenanceQuery } from '../../../shared/model/timed-maintenance.ts';
import { useIsAllowed, writing } from '../acl/permissions.tsx';
import { parseJson } from '../api.ts';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import { WriteFailure } from '../components/write-failure.tsx';
import { type NodeEntry, record } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { NODE_HEADER, useIsGateway } from './agent-access.ts';
import { StartMaintenance } from './maintenance-dialog.tsx';
import { useSend } from './registry.ts';

export function NodeMaintenance({ node: { name, ownChecks } }: { node: NodeEntry }) {
  const { announce, dc } = useScope();
  const send = useSend();
  const [failure, setFailure] = useState<unknown>();
  const isGateway = useIsGateway();
  const local = useLocalDatacenter().value;
  const own = useLive(
    { path: '/v1/agent/self', isConfiguration: true },
    (response) => record(record(parseJson(response)).Config).NodeName,
  );
  const isAllowed = useIsAllowed(writing('node', name));
  const hasAgent = ownChecks.some(({ id }) => id === 'serfHealth');
  if (!isAllowed || !hasAgent || isGateway === undefined || local === undefined) return null;
  if (local !== dc || !(isGateway || own.value === name))
    return (
      <p class="quiet">
        To start or end maintenance, use a gateway in {dc}, or run <code>proconsul maint</code> on the node.
      </p>
    );
  const maintain = async (enable: boolean, reason = '', forMs?: number): Promise<boolean> => {
    setFailure(undefined);
    const query = { ...maintenanceQuery(enable, forMs), reason };
    const headers = { [NODE_HEADER]: name };
    try {
      await send({ method: 'PUT', path: '/v1/agent/maintenance', query, headers }).catch(explainTimedRefusal);
      announce(`${enable ? 'Started' : 'Ended'} maintenance of ${name}`);
      return true;
    } catch (error) {
      setFailure(error);
      return false;
    }
  };
  return (
    <>
      {ownChecks.some(({ id }) => id === NODE_MAINTENANCE_ID) ? (
        <button type="button" onClick={() => maintain(false)}>
          End maintenance
        </button>
      ) : (
        <StartMaintenance
          subject={`all instances on ${name}`}
          start={(reason, forMs) => maintain(true, reason, forMs)}
        />
      )}
      <WriteFailure error={failure} />
    </>
  );
}
