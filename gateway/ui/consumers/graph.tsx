/** A service between its callers and the services that it looks up, each with its health. */

import type { ConsumerList, ServiceHealth } from '../../../shared/model/consumers.ts';
import { useOutages } from '../catalog/outages.tsx';
import { byName } from '../format.ts';
import { useScope } from '../scope.ts';

const MAX_PER_SIDE = 8;
/** Worst first. The words keep the state from relying on colour. */
const HEALTH_WORDS: Readonly<Record<ServiceHealth, string>> = {
  critical: 'down',
  missing: 'not registered',
  warning: 'degraded',
  passing: 'healthy',
};
const RANKS = Object.keys(HEALTH_WORDS);

interface GraphNode {
  readonly name: string;
  /** Undefined for a node that is not a service. */
  readonly health?: ServiceHealth | undefined;
  /** The lookups may be those of another service with the same address or token. */
  readonly isUncertain?: boolean;
}

export function ConsumerGraph({ service, list }: { service: string; list: ConsumerList }) {
  const health = new Map(list.Services.map(({ Name, Health }) => [Name, Health]));
  for (const { Service } of useOutages().value ?? [])
    if (health.get(Service) === 'missing') health.set(Service, 'critical');
  const isSelf = (name: string) => name.toLowerCase() === service.toLowerCase();
  const side = (certain: readonly string[], possible: readonly string[]): GraphNode[] => {
    const nodes = [...new Set([...certain, ...possible])]
      .filter((name) => name !== '' && !isSelf(name))
      .map((name) => ({ name, health: health.get(name), isUncertain: !certain.includes(name) }))
      .sort(
        (a, b) => RANKS.indexOf(a.health ?? '') - RANKS.indexOf(b.health ?? '') || byName(a.name, b.name),
      );
    const more = nodes.length - MAX_PER_SIDE;
    return more > 0 ? [...nodes.slice(0, MAX_PER_SIDE), { name: `${more} more` }] : nodes;
  };
  const dependencies = list.Dependencies.map((each) =>
    each.IsGuess ? { ...each, Caller: '', Candidates: [each.Caller] } : each,
  );
  const incoming = dependencies.filter(({ Service }) => isSelf(Service));
  const hasUnknown = incoming.some(({ Caller, Candidates }) => Caller === '' && Candidates.length === 0);
  const callers = [
    ...side(
      incoming.map(({ Caller }) => Caller),
      incoming.flatMap(({ Candidates }) => Candidates),
    ),
    ...(hasUnknown ? [{ name: 'unidentified clients' }] : []),
  ];
  const used = side(
    dependencies.flatMap(({ Caller, Service }) => (isSelf(Caller) ? Service : [])),
    dependencies.flatMap(({ Candidates, Service }) => (Candidates.some(isSelf) ? Service : [])),
  );
  if (callers.length + used.length === 0) return null;
  const rows = Math.max(callers.length, used.length);
  return (
    <div class="consumer-graph">
      <p aria-hidden="true">{callers.length > 0 && 'Looked up by'}</p>
      <p aria-hidden="true">{used.length > 0 && 'Looks up'}</p>
      <Column label="Looked up by" nodes={callers} />
      <Edges nodes={callers} rows={rows} />
      <NodeBox name={service} health={health.get(service)} isCentre />
      <Edges nodes={used} rows={rows} isOutgoing />
      <Column label="Looks up" nodes={used} />
    </div>
  );
}

function Column({ label, nodes }: { label: string; nodes: readonly GraphNode[] }) {
  return (
    <ul aria-label={label}>
      {nodes.map((node) => (
        <li key={node.name}>
          <NodeBox {...node} />
        </li>
      ))}
    </ul>
  );
}

function NodeBox({ name, health, isUncertain, isCentre }: GraphNode & { isCentre?: boolean }) {
  const { href } = useScope();
  if (health === undefined) return <span class="consumer-node quiet">{name}</span>;
  const content = (
    <>
      <b>{name}</b>
      {isUncertain && <span class="quiet">possibly</span>}
      <span class="health">{HEALTH_WORDS[health]}</span>
    </>
  );
  const look = `consumer-node is-${health}`;
  return isCentre ? (
    <span class={`${look} is-centre`}>{content}</span>
  ) : (
    <a class={look} href={href('services', name)} title={name}>
      {content}
    </a>
  );
}

/** Draws in units of one row. All columns are centred on the same line, and lookups run from left to right. */
function Edges({
  nodes,
  rows,
  isOutgoing,
}: {
  nodes: readonly GraphNode[];
  rows: number;
  isOutgoing?: boolean;
}) {
  return (
    <svg viewBox={`0 ${-rows / 2} 1 ${rows}`} preserveAspectRatio="none" aria-hidden="true">
      {nodes.map(({ name, isUncertain }, i) => {
        const y = i - (nodes.length - 1) / 2;
        const [from, to] = isOutgoing ? [0, y] : [y, 0];
        return (
          <path
            key={name}
            class={isUncertain ? 'is-uncertain' : ''}
            d={`M0 ${from}C.5 ${from} .5 ${to} 1 ${to}`}
          />
        );
      })}
    </svg>
  );
}
