/** Reads Prometheus `file_sd` groups. Prometheus accepts any text as a target, and so does this reader. */

import type { ServiceDefinition } from '../../model/definitions.ts';
import { hostAndPort, isHost, isIp, targetText } from '../address.ts';
import { OWNER_KEY } from '../definition.ts';
import { nameOfFile } from '../input.ts';
import { quoted } from '../passwords.ts';
import { idPart, MAX_PORT } from '../row.ts';
import { PROBE_TARGET_KEY, targetId } from '../scrape-target.ts';
import { type DocumentFile, type Entry, locationOf, problemAt } from './entry.ts';
import { fieldOf, isCollection, type Node, repeatedName } from './node.ts';

/** Never resolves (RFC 6761). An instance without an address would get its agent's. */
const NO_HOST = 'target.invalid';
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
  const kept = (labels?.items ?? []).filter(isEffective);
  const meta = Object.fromEntries(kept.map(({ name, text }) => [metaKeyOf(name), text]));
  for (const [at, target] of (targets?.items ?? []).entries())
    yield ({ services, problems, warnings }, service) => {
      const location = locationOf(file, target, `${label}, target ${at + 1}`);
      for (const each of at === 0 ? kept : []) {
        const warning = labelWarning(each.name);
        if (warning !== undefined) warnings.push(`${locationOf(file, each, label)}: ${warning}`);
      }
      if (target.text === '') return warnings.push(`${location}: skipped, because it is empty`);
      const definition = instanceOf(target.text, meta.job || service || nameOfFile(file.name), meta);
      if (PROBE_TARGET_KEY in meta && meta[PROBE_TARGET_KEY] !== definition.Meta?.[PROBE_TARGET_KEY])
        return problems.push(
          `${location}: the label ${PROBE_TARGET_KEY} is needed to store this target; rename it`,
        );
      if (definition.Address === NO_HOST)
        warnings.push(
          `${location}: ${quoted(target.text)} has no valid address, so only Prometheus can use it`,
        );
      return services.push({ location, definition, isTarget: true });
    };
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
    const lines = new Map<string, number>();
    for (const item of labels?.items ?? []) {
      const first = lines.get(discoveredName(item.name));
      if (first !== undefined) yield [item, repeatedName(discoveredName(item.name), first)];
      lines.set(discoveredName(item.name), item.line);
    }
  }
}

/** Prometheus overrides `__address__` with the target, and an empty `job` or `__scheme__` with the job's setting. */
function isEffective({ name, text }: Node): boolean {
  return name !== '__address__' && (text !== '' || !/^(job$|__)/.test(name));
}

function labelWarning(name: string): string | undefined {
  const discovered = discoveredName(name);
  if ([PROBE_TARGET_KEY, discoveredName(OWNER_KEY)].includes(discovered))
    return `the label ${quoted(name)} is reserved, and the documented scrape job does not keep it; rename it`;
  if (discovered === name) return undefined;
  return `Prometheus discovers the label ${quoted(name)} as ${discovered}; add a relabel rule to restore its name`;
}

/** Prometheus 3 allows any label name, but Meta keys are restricted. */
const metaKeyOf = (label: string): string => label.replace(/[^\w-]|(?<=^consul)-/gu, '_');
/** `consul_sd_configs` also replaces dashes. */
const discoveredName = (label: string): string => label.replace(/\W/gu, '_');

function instanceOf(target: string, job: string, meta: Readonly<Record<string, string>>): ServiceDefinition {
  const { host, port } = endpointOf(target);
  const Address = isHost(host) && !['0.0.0.0', '::'].includes(host) ? host : NO_HOST;
  const Port = port <= MAX_PORT ? port : 0;
  const Meta = targetText(Address, Port) === target ? meta : { ...meta, [PROBE_TARGET_KEY]: target };
  return { ID: targetId(job, target), Name: serviceName(job), Address, Port, Meta };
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
function serviceName(job: string): string {
  if (job.toLowerCase() === 'consul') return `${job}-metrics`;
  return job.split('/').some((part) => /^\.{0,2}$|[\p{C}]|[^\S ]/u.test(part)) ? `job-${idPart(job)}` : job;
}
