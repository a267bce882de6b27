/** The list of service instances on the service and node pages. Failing checks are expanded. */

import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Copy } from './copy.tsx';
import { FilteredList } from './filtered-list.tsx';
import { hostPort, pluralize, severity, worstStatus } from './format.ts';
import { type HealthChanges, type Onset, useHealthChanges } from './health-changes.ts';
import { type Check, healthOf, type Instance } from './model.ts';
import { checkStatus, Facts, Since, StatusIcon, Tags } from './parts.tsx';
import { Rows } from './rows.tsx';
import { Scroll } from './scroll.tsx';

export interface InstancesProps {
  readonly instances: readonly Instance[];
  /** Renders an instance's title: its node on the service page, its service on the node page. */
  readonly title: (instance: Instance) => ComponentChildren;
}

export function Instances({ instances, title }: InstancesProps) {
  const changes = useHealthChanges(
    instances.flatMap(({ checks }) => checks.map(({ status }) => status)).join(),
  );
  const statusOf = ({ checks }: Instance) => worstStatus(healthOf(checks));
  return (
    <FilteredList
      items={instances.toSorted((a, b) => severity(statusOf(b)) - severity(statusOf(a)))}
      search={({ id, service, node, address, tags, meta }) => ({
        id: [id],
        service: [service],
        node: [node],
        address: [address],
        tag: tags,
        meta: meta.flat(),
      })}
      status={statusOf}
      noun={['instance', 'instances']}
    >
      {(found) => (
        <Rows items={found}>
          {(instance) => (
            <InstanceRow key={`${instance.node} ${instance.id}`} instance={instance} changes={changes}>
              {title(instance)}
              {instance.kind !== '' && <span class="kind">{instance.kind}</span>}
            </InstanceRow>
          )}
        </Rows>
      )}
    </FilteredList>
  );
}

interface InstanceRowProps {
  readonly instance: Instance;
  readonly changes: HealthChanges | undefined;
  readonly children: ComponentChildren;
}

function InstanceRow({ instance, changes, children }: InstanceRowProps) {
  const [isOpen, setOpen] = useState(false);
  const { address, port, tags, meta, checks } = instance;
  const failing = checks.filter(({ status }) => status !== 'passing');
  const passing = checks.filter(({ status }) => status === 'passing');
  return (
    <li class="row">
      <StatusIcon status={worstStatus(healthOf(checks))} />
      <div class="main">
        <div class="line">
          <span class="name">{children}</span>
          <Copy text={hostPort(address, port)} />
          {tags.length > 0 ? <Tags tags={tags} /> : <span />}
          {passing.length + meta.length > 0 && (
            <button class="plain" type="button" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
              {passing.length === 0 ? 'metadata' : pluralize(passing.length, 'passing check')}
            </button>
          )}
        </div>
        <Checks checks={isOpen ? [...failing, ...passing] : failing} of={instance.id} changes={changes} />
        {isOpen && <Facts facts={meta} class="meta" />}
      </div>
    </li>
  );
}

export interface ChecksProps {
  readonly checks: readonly Check[];
  /** ID of the enclosing instance, or '' for a node. Checks with a different owner are labelled with it. */
  readonly of: string;
  readonly changes: HealthChanges | undefined;
}

export function Checks({ checks, of, changes }: ChecksProps) {
  return (
    <ul class="checks">
      {checks.map((check) => (
        <CheckLine
          key={`${check.serviceId} ${check.id}`}
          check={check}
          of={of}
          onset={changes?.ofCheck(check)}
        />
      ))}
    </ul>
  );
}

interface CheckLineProps {
  readonly check: Check;
  readonly of: string;
  readonly onset: Onset | undefined;
}

/** Renders a check. A passing check takes a single line. */
function CheckLine({ check, of, onset }: CheckLineProps) {
  const { id, name, node, status, type, interval, notes, output, serviceId } = check;
  const owner = serviceId === '' ? 'node check' : 'sidecar check';
  const isFailing = status !== 'passing';
  const facts = [
    serviceId !== of && owner,
    type,
    interval && `every ${interval}`,
    notes,
    isFailing && status,
  ];
  return (
    <li class={checkStatus(status)}>
      <strong>{name}</strong>{' '}
      <span class="quiet">
        {facts.filter(Boolean).join(' · ')} {isFailing && <Since onset={onset} />}
      </span>{' '}
      {!isFailing && <code class="quiet">{output}</code>}
      {isFailing && output !== '' && (
        <Scroll label={`Output of ${name} (${id}, ${node})`}>
          <pre>{output.trimEnd()}</pre>
        </Scroll>
      )}
    </li>
  );
}
