/** The canonical form of a service definition, in which equivalent registrations are equal. */

import { defaultPort } from '../catalog/service-ports.ts';
import { formatDurationNs } from '../formats/durations.ts';
import { joinHostPort } from '../formats/go-errors.ts';
import { isEmptyJson } from '../formats/json.ts';
import type { TreeValue } from '../formats/tree.ts';
import { EMPTY_PROXY, ServiceProxy } from '../model/catalog.ts';
import { CheckDefinition, checksOf, ServiceDefinition } from '../model/definitions.ts';
import { keyOf } from '../model/read-tree.ts';
import {
  isList,
  isMap,
  isOmitted,
  isPlainObject,
  isStruct,
  pickSchemaFields,
  type Schema,
} from '../model/schema.ts';

/** The Meta key that records which `apply -owner` manages a service. */
export const OWNER_KEY = 'proconsul-owner';
/** The owner of containers' instances. `apply -owner` accepts no name with a colon. */
export const DOCKER_OWNER = 'source:docker';

export type Sidecar = NonNullable<NonNullable<ServiceDefinition['Connect']>['SidecarService']>;

export const idOf = ({ ID, Name }: ServiceDefinition): string => ID || Name;

export const ownerOf = ({ Meta }: ServiceDefinition): string => Meta?.[OWNER_KEY] ?? '';

/** @param owner '' removes the owner */
export function withOwner(definition: ServiceDefinition, owner: string): ServiceDefinition {
  const { [OWNER_KEY]: _, ...meta } = definition.Meta ?? {};
  return { ...definition, Meta: owner === '' ? meta : { ...meta, [OWNER_KEY]: owner } };
}

/** The checks, each with the ID that an agent gives it. */
export function identifiedChecks(definition: ServiceDefinition): (CheckDefinition & { CheckID: string })[] {
  return checksOf(definition).map((check, at, all) => ({
    ...check,
    CheckID: check.CheckID || defaultCheckId(definition, at, all.length),
  }));
}

/**
 * Removes tokens and every value that an agent would fill in. Derived values therefore follow an edit: a new
 * address also changes the `lan_ipv4` tagged address.
 */
export function canonical(definition: ServiceDefinition): ServiceDefinition {
  const { Check: _check, Token: _token, Weights, Proxy: proxy, Connect, ...rest } = definition;
  const tagged = Object.entries(definition.TaggedAddresses ?? {}).filter(
    ([name, { Address, Port }]) =>
      !/^[lw]an_ipv[46]$/.test(name) || Address !== definition.Address || Port !== defaultPort(definition),
  );
  const connect = {
    ...(Connect?.Native && { Native: true }),
    ...(Connect?.SidecarService && { SidecarService: canonicalSidecar(Connect.SidecarService, definition) }),
  };
  return pickSchemaFields<ServiceDefinition>(ServiceDefinition, {
    ...rest,
    ID: idOf(definition),
    ...(!isEmptyJson(definition.Ports) && { Port: 0 }),
    TaggedAddresses: Object.fromEntries(tagged),
    Checks: canonicalChecks(definition),
    ...(Weights && (Weights.Passing !== 1 || Weights.Warning !== 1) && { Weights }),
    ...(proxy && !isEmptyJson(toTree(ServiceProxy, proxy)) && { Proxy: canonicalProxy(proxy) }),
    ...(!isEmptyJson(connect) && { Connect: connect }),
  });
}

/** The canonical definition without its owner, in the notation of configuration files. */
export function fileForm(definition: ServiceDefinition): TreeValue {
  return toTree(ServiceDefinition, withOwner(canonical(definition), ''));
}

/** The fields of the file form that differ, as JSON. An absent field is undefined. */
export function changedFields(
  before: ServiceDefinition,
  after: ServiceDefinition,
): { path: string; from: string | undefined; to: string | undefined }[] {
  const [old, next] = [new Map(leaves(fileForm(before))), new Map(leaves(fileForm(after)))];
  return [...new Set([...old.keys(), ...next.keys()])]
    .map((path) => ({ path, from: old.get(path), to: next.get(path) }))
    .filter(({ from, to }) => from !== to);
}

function leaves(tree: TreeValue, path = ''): [path: string, json: string][] {
  const isLeaf =
    tree === null ||
    typeof tree !== 'object' ||
    isEmptyJson(tree) ||
    (Array.isArray(tree) && typeof tree[0] !== 'object');
  if (isLeaf) return [[path, JSON.stringify(tree)]];
  return Object.entries(tree).flatMap(([key, inner]) => leaves(inner, path === '' ? key : `${path}.${key}`));
}

function defaultCheckId(definition: ServiceDefinition, at: number, count: number): string {
  return `service:${idOf(definition)}${count > 1 ? `:${at + 1}` : ''}`;
}

function canonicalChecks(definition: ServiceDefinition): CheckDefinition[] {
  // Ordering by length first keeps `service:web:10` after `service:web:9`.
  return identifiedChecks(definition)
    .sort(({ CheckID: a }, { CheckID: b }) => a.length - b.length || (a < b ? -1 : 1))
    .map(({ Token: _token, ServiceID: _service, ...check }, at, all) =>
      pickSchemaFields<CheckDefinition>(CheckDefinition, {
        ...check,
        ...(check.CheckID === defaultCheckId(definition, at, all.length) && { CheckID: '' }),
        ...(check.Name === `Service '${definition.Name}' check` && { Name: '' }),
      }),
    );
}

function canonicalProxy(proxy: ServiceProxy): ServiceProxy {
  const Upstreams = (proxy.Upstreams ?? []).map((upstream) => ({
    ...upstream,
    DestinationType: upstream.DestinationType || 'service',
  }));
  return pickSchemaFields<ServiceProxy>(ServiceProxy, { ...proxy, Upstreams });
}

function canonicalSidecar(sidecar: Sidecar, parent: ServiceDefinition): Sidecar {
  const parentId = idOf(parent);
  const identity = { ID: `${parentId}-sidecar-proxy`, Name: `${parent.Name}-sidecar-proxy` };
  const proxy = withoutDefaults(ServiceProxy.fields, sidecar.Proxy ?? EMPTY_PROXY, {
    DestinationServiceName: parent.Name,
    DestinationServiceID: parentId,
    LocalServiceAddress: '127.0.0.1',
    LocalServicePort: parent.Port,
  });
  const Connect = { Native: sidecar.Connect?.Native === true };
  const own = canonical({ ...identity, ...sidecar, Proxy: proxy, Connect });
  return withoutDefaults(ServiceDefinition.fields, own, {
    ...identity,
    Kind: 'connect-proxy',
    Address: parent.Address,
    Tags: parent.Tags,
    Meta: parent.Meta,
    Checks: defaultSidecarChecks(parent, sidecar, sidecar.Port ?? 0),
  });
}

const LISTENING_INTERVAL_NS = 10e9;

/** The checks of a sidecar that defines none. */
export function defaultSidecarChecks(
  parent: ServiceDefinition,
  sidecar: Sidecar,
  port: number,
): CheckDefinition[] {
  const parentId = idOf(parent);
  const host = sidecar.Address || parent.Address || sidecar.Proxy?.LocalServiceAddress || '127.0.0.1';
  return [
    { Name: 'Connect Sidecar Listening', TCP: joinHostPort(host, port), Interval: LISTENING_INTERVAL_NS },
    { Name: `Connect Sidecar Aliasing ${parentId}`, AliasService: parentId },
  ];
}

function withoutDefaults<T extends object>(
  fields: Readonly<Record<string, Schema>>,
  value: T,
  defaults: Readonly<Record<string, unknown>>,
): T {
  const isDefault = (name: string, given: unknown): boolean =>
    JSON.stringify(toTree(fields[name], given)) === JSON.stringify(toTree(fields[name], defaults[name]));
  return Object.fromEntries(Object.entries(value).filter(([name, given]) => !isDefault(name, given))) as T;
}

/** The inverse of `fromTree`, with sorted map keys. */
function toTree(shape: Schema | undefined, value: unknown): TreeValue {
  const inner = shape && (isList(shape) || isMap(shape)) ? shape.of : undefined;
  if (Array.isArray(value)) return value.map((item) => toTree(inner, item));
  if (!isPlainObject(value))
    return shape?.is === 'duration' ? formatDurationNs(Number(value)) : ((value ?? null) as TreeValue);
  if (shape === undefined || !isStruct(shape)) {
    const keys = Object.keys(value).sort();
    return Object.fromEntries(keys.map((key) => [key, toTree(inner, value[key])]));
  }
  return Object.fromEntries(
    Object.entries(shape.fields).flatMap(([name, field]) => {
      if (isOmitted(field, value[name])) return [];
      const tree = toTree(field, value[name]);
      // An empty optional block, such as `sidecar_service {}`, differs from an absent one.
      return tree === '' || (isEmptyJson(tree) && !field.isOptional) ? [] : [[keyOf(name, field), tree]];
    }),
  );
}
