/** Starts and ends a node's maintenance. */

import { useState } from 'preact/hooks';
import { NODE_MAINTENANCE_ID } from '../../../shared/model/instance-state.ts';
import { explainTimedRefusal, maintenanceQuery } from '../../../shared/model/timed-maintenance.ts';
import { useIsAllowed, writing } from '../acl/permissions.tsx';
import { ApiError, parseJson } from '../api.ts';
import { useCatalogInstances } from '../catalog/definitions.ts';
import { useLocalDatacenter } from '../catalog/local-datacenter.ts';
import { Note } from '../components/parts.tsx';
import { errorIfNoValue, errorUnlessUnsupported, isLoading } from '../components/unread.tsx';
import { WriteFailure } from '../components/write-failure.tsx';
import { pluralize } from '../format.ts';
import { type NodeEntry, record } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { NODE_HEADER, useIsGateway } from './agent-access.ts';
import { IN_MAINTENANCE, MaintenanceDialog, type MaintenanceDialogProps } from './maintenance-dialog.tsx';
import { useSend } from './registry.ts';

export function NodeMaintenance({ node }: { node: NodeEntry }) {
  const { name, ownChecks } = node;
  const { announce, dc } = useScope();
  const send = useSend();
  const [failure, setFailure] = useState<unknown>();
  const [step, setStep] = useState<'asking' | 'starting'>();
  const isGateway = useIsGateway();
  const local = useLocalDatacenter().value;
  const own = useLive(
    { path: '/v1/agent/self', isConfiguration: true },
    (response) => record(record(parseJson(response)).Config).NodeName,
  );
  const isAllowed = useIsAllowed(writing('node', name));
  const agent = ownChecks.find(({ id }) => id === 'serfHealth');
  if (!isAllowed || agent === undefined || isGateway === undefined || local === undefined) return null;
  if (agent.status === 'critical')
    return <p class="quiet">{name} is down, so its maintenance cannot be changed.</p>;
  if (local !== dc || !(isGateway || own.value === name))
    return (
      <p class="quiet">
        To start or end maintenance, use a gateway in {dc}, or run <code>proconsul maint</code> on the node.
      </p>
    );
  const maintain = async (enable: boolean, reason = '', forMs?: number): Promise<boolean> => {
    setFailure(undefined);
    if (enable) setStep('starting');
    const query = { ...maintenanceQuery(enable, forMs), reason };
    const headers = { [NODE_HEADER]: name };
    try {
      await send({ method: 'PUT', path: '/v1/agent/maintenance', query, headers }).catch(explainTimedRefusal);
      announce(`${enable ? 'Started' : 'Ended'} maintenance of ${name}`);
      return true;
    } catch (error) {
      setFailure(error);
      return false;
    } finally {
      setStep(undefined);
    }
  };
  return (
    <>
      {step === 'starting' ? (
        <p class="quiet" role="status">
          Starting maintenance… Moving floating instances takes up to 10 s.
        </p>
      ) : ownChecks.some(({ id }) => id === NODE_MAINTENANCE_ID) ? (
        <button type="button" onClick={() => maintain(false)}>
          End maintenance
        </button>
      ) : (
        <button type="button" onClick={() => setStep('asking')}>
          Start maintenance
        </button>
      )}
      {step === 'asking' && (
        <Drain
          node={node}
          start={(reason, forMs) => maintain(true, reason, forMs)}
          close={() => setStep(undefined)}
        />
      )}
      {failure instanceof ApiError && failure.message.includes('agent could be reached') ? (
        // The gateway has tried only this agent.
        <Note status="critical" title={`${name} cannot be reached`}>
          Its agent may be down. Nothing was changed.
        </Note>
      ) : (
        <WriteFailure error={failure} />
      )}
    </>
  );
}

function Drain({ node, ...dialog }: { node: NodeEntry } & Pick<MaintenanceDialogProps, 'close' | 'start'>) {
  const registered = useCatalogInstances();
  const floating = (registered.value ?? []).filter(
    ({ Node, Source }) => Source === 'floating' && Node === node.name,
  ).length;
  const staying = Math.max(0, node.instances.filter(({ proxyFor }) => proxyFor === '').length - floating);
  const error = errorUnlessUnsupported(errorIfNoValue(registered));
  const effect = error
    ? 'Any floating instances will move to other agents, and the other instances will be in maintenance.'
    : [
        floating > 0 &&
          `${pluralize(floating, 'floating instance')} will move to other agents and stay in service, unless none can take over.`,
        `The node${staying > 0 ? ` and ${pluralize(staying, 'instance')}` : ''} will be in maintenance.`,
      ]
        .filter(Boolean)
        .join(' ');
  return (
    <MaintenanceDialog
      {...dialog}
      subject={node.name}
      text={`${effect} ${IN_MAINTENANCE}`}
      isLoading={isLoading(registered)}
    />
  );
}
