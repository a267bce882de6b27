/** Reads Prometheus `file_sd` groups. Prometheus accepts any text as a target, and so does this reader. */

import { MAX_PORT } from '../../catalog/service-ports.ts';
import { hostAndPort, isHost, isIp } from '../../instances/address.ts';
import { quoted } from '../../instances/passwords.ts';
import { ADDRESS_LABEL, storedLabels, targetText } from '../../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../../model/definitions.ts';
import { NEEDS_SERVICE, nameOfFile } from '../input.ts';
import { COLUMNS, cellProblem, idPart, parsePort } from '../row.ts';
import { NO_HOST, netboxDevice, targetId } from '../scrape-target.ts';
import { withoutPrefixLength } from '../tables/content.ts';
import { withAddedChecks } from '../tables/read-row.ts';
import { type DocumentFile, type Entry, type EntryDefaults, locationOf, problemAt } from './entry.ts';
import { type MappedLabels, mappedLabels } from './mapped-labels.ts';
import { fieldOf, isCollection, type Node } from './node.ts';

const NAMES_SHOWN = 3;
const DEFAULT_PORTS: ReadonlyMap<string, number> = new Map([
  ['http', 80],
  ['https', 443],
]);

export function isTargetGroup(node: Node): boolean {
  const isService = fieldOf(node, 'name') !== undefined;
  return (
    node.items.length === 0 || Boolean(fieldOf(node, 'targets') ?? (!isService && fieldOf(node, 'labels')))
  );
}

export function* targetEntries(group: Node, label: string, file: DocumentFile): Generator<Entry> {
  const [targets, labels] = [fieldOf(group, 'targets'), fieldOf(group, 'labels')];
  const mistakes = [...groupMistakes(group, targets, labels)];
  for (const [node, message] of mistakes) yield problemAt(file, node, label, message);
  if (mistakes.length > 0) return;
  const kept = (labels?.items ?? []).filter(isEffective).map(({ name, text }) => [name, text] as const);
  const reported = new Set<string>();
  for (const [at, target] of (targets?.items ?? []).entries())
    yield ({ services, problems, unreadable, emptyTargets, warnings }, defaults) => {
      const location = locationOf(file, target, `${label}, target ${at + 1}`);
      const mapped = mappedLabels(kept, defaults);
      const text = target.text || mapped.cells.address;
      if (!text) {
        emptyTargets.push({ location, device: netboxDevice(Object.fromEntries(mapped.labels)) });
        return warnings.push(`${location}: skipped, because it is empty`);
      }
      const job =
        mapped.cells.name ??
        (mapped.labels.find(([name, value]) => name === 'job' && value.trim())?.[1] ||
          defaults.service ||
          nameOfFile(file.name));
      const { inexact, ...instance } = instanceOf(text, job, mapped, defaults.port);
      const definition =
        job === ''
          ? NEEDS_SERVICE
          : (mappingProblem(text, mapped, defaults) ??
            withAddedChecks(instance, defaults.check, mapped.cells));
      if (typeof definition === 'string') {
        const isIdStable = mapped.cells.id !== undefined || addressLabel(defaults) !== undefined;
        unreadable.push(job === '' ? {} : { id: instance.ID, address: instance.Address, isIdStable });
        return problems.push(`${location}: ${definition}`);
      }
      const names = inexact.filter((name) => !reported.has(name));
      for (const name of names) reported.add(name);
      if (names.length > 0) warnings.push(`${location}: ${inexactWarning(names)}`);
      if (instance.Address === NO_HOST)
        warnings.push(`${location}: ${quoted(text)} has no valid address, so only Prometheus can use it`);
      return services.push({ location, definition, isTarget: true });
    };
}

/** The names of the labels of the groups in these documents. */
export function labelNames(documents: readonly Node[]): Set<string> {
  const labels = documents.flatMap(({ items }) =>
    items.flatMap((group) => fieldOf(group, 'labels')?.items ?? []),
  );
  return new Set(labels.map(({ name }) => name));
}

/** A target does not stand in for a missing address, because the mapping says that it cannot be reached by its name. */
function mappingProblem(
  target: string,
  { cells }: MappedLabels,
  defaults: EntryDefaults,
): string | undefined {
  const label = addressLabel(defaults);
  if (label !== undefined && cells.address === undefined)
    return `${quoted(target)} has no value for its address in the label ${quoted(label)}`;
  return COLUMNS.map((column) => cells[column] && cellProblem(column, cells[column])).find(Boolean);
}

function addressLabel({ columns = {} }: EntryDefaults): string | undefined {
  return Object.keys(columns).find((label) => columns[label] === 'address');
}

function* groupMistakes(group: Node, targets?: Node, labels?: Node): Generator<[Node, string]> {
  for (const item of group.items)
    if (item !== targets && item !== labels)
      yield [
        item,
        `unknown field ${quoted(item.name)}; a group has only one "targets" list and one "labels" map`,
      ];
  if (targets && !['list', 'null'].includes(targets.kind))
    yield [targets, '"targets" must be a list; write it in [brackets]'];
  else if (labels && !['map', 'null'].includes(labels.kind))
    yield [labels, '"labels" must be a map; write "name: value" pairs'];
  else {
    for (const item of [...(targets?.items ?? []), ...(labels?.items ?? [])])
      if (isCollection(item)) yield [item, 'a target or label must be text; quote it'];
    for (const item of labels?.items ?? []) if (item.name === '') yield [item, 'a label needs a name'];
  }
}

/** Prometheus overrides `__address__` with the target, and an empty `job` or `__scheme__` with the job's setting. */
function isEffective({ name, text }: Node): boolean {
  return name !== ADDRESS_LABEL && (text !== '' || !/^(job$|__)/.test(name));
}

function inexactWarning(names: readonly string[]): string {
  const more = names.length > NAMES_SHOWN ? ` and ${names.length - NAMES_SHOWN} more` : '';
  const list =
    names
      .slice(0, NAMES_SHOWN)
      .map((name) => (name === ADDRESS_LABEL ? 'the target' : `the label ${quoted(name)}`))
      .join(', ') + more;
  return `Meta cannot hold ${list} exactly, so consul_sd_configs would differ from the file; use http_sd_configs with /v1/prometheus/sd?meta-labels`;
}

/** The ID derives from the target as it is written, so it survives a change of a mapped address. */
function instanceOf(
  target: string,
  job: string,
  { labels, cells, tags }: MappedLabels,
  defaultPort: number,
): ServiceDefinition & { inexact: string[] } {
  const { host, port } = endpointOf(target);
  const ownAddress = isHost(host) && !['0.0.0.0', '::'].includes(host) ? host : NO_HOST;
  const ownPort = port <= MAX_PORT ? port : 0;
  const fallbackPort = parsePort(cells.port ?? '') || defaultPort;
  const isPlain =
    targetText(ownAddress, ownPort) === target ||
    (cells.address !== undefined && !target.includes('://')) ||
    // Without a port, an exporter may probe the target as it is written.
    (fallbackPort > 0 && withoutPrefixLength(target) === ownAddress);
  const { Tags, ...stored } = storedLabels(labels, isPlain ? undefined : target);
  return {
    ID: cells.id ?? targetId(job, target),
    Name: serviceName(job.trim()),
    Address: cells.address ?? ownAddress,
    Port: parsePort(cells.port ?? '') || ownPort || (isPlain ? defaultPort : 0),
    Tags: [...tags, ...Tags],
    ...stored,
  };
}

function endpointOf(target: string): { host: string; port: number } {
  if (isIp(target)) return { host: target, port: 0 };
  const [, scheme = '', authority = ''] =
    /^(?:([a-z][a-z\d+.-]*):\/\/)?(?:[^/?#]*@)?([^/?#]*)/i.exec(target) ?? [];
  const defaultPort = DEFAULT_PORTS.get(scheme.toLowerCase());
  const { host, port } = hostAndPort(defaultPort && URL.canParse(target) ? new URL(target).host : authority);
  return { host, port: Number(port || (defaultPort ?? 0)) };
}

/** The job's name, unless that is the servers' service or cannot be part of a URL path. */
export function serviceName(job: string): string {
  if (job.toLowerCase() === 'consul') return `${job}-metrics`;
  return job.split('/').some((part) => /^\.{0,2}$|[\p{C}]|[^\S ]/u.test(part)) ? `job-${idPart(job)}` : job;
}
