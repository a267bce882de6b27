/** Reads what routing needs from the body of a registration, which only the agent validates. */

import { CheckDefinition, type ServiceDefinition } from '../../../../shared/model/definitions.ts';
import { validationError } from '../../../../shared/model/schema.ts';
import { isRecord } from '../../../http/message.ts';
import { goField } from '../json-members.ts';

/** Returns the first non-empty field of `names`, decoded as an agent would, or ''. */
export function fieldOf(body: unknown, ...names: readonly string[]): string {
  const values = names.map((name) => goField(body, name));
  return values.find((value) => typeof value === 'string' && value !== '')?.toString() ?? '';
}

/** The checks of a service definition and its sidecar. */
export function checksIn(body: unknown, id: string): { check: unknown; serviceId: string }[] {
  return [
    ...ownChecks(body).map((check) => ({ check, serviceId: id })),
    ...ownChecks(sidecarIn(body)).map((check) => ({ check, serviceId: `${id}-sidecar-proxy` })),
  ];
}

/** The service's address and port, and what its checks probe. */
export function outlineOf(body: unknown): ServiceDefinition {
  const sidecar = sidecarIn(body);
  return {
    ...ownOutline(body),
    ...(isRecord(sidecar) && { Connect: { SidecarService: ownOutline(sidecar) } }),
  };
}

/** The outlines of the service and of its sidecar, which has the service's address by default. */
export function partsOf(body: unknown): (ServiceDefinition & { readonly Address: string })[] {
  const own = ownOutline(body);
  const sidecar = sidecarIn(body);
  if (!isRecord(sidecar)) return [own];
  return [own, { ...ownOutline(sidecar), Address: fieldOf(sidecar, 'Address') || own.Address }];
}

function sidecarIn(body: unknown): unknown {
  const connect = goField(body, 'Connect');
  return goField(connect, 'SidecarService') ?? goField(connect, 'sidecar_service');
}

function ownOutline(body: unknown): Omit<ServiceDefinition, 'Connect'> & { readonly Address: string } {
  return {
    Name: fieldOf(body, 'Name'),
    Address: fieldOf(body, 'Address'),
    Port: Number(goField(body, 'Port')) || 0,
    Checks: ownChecks(body).map(checkOutline),
  };
}

function ownChecks(definition: unknown): unknown[] {
  const none: unknown[] = [];
  return none.concat(goField(definition, 'Check'), goField(definition, 'Checks')).filter(Boolean);
}

/** By each spelling, in lower case. */
const CHECK_FIELDS = new Map(
  Object.entries(CheckDefinition.fields).flatMap(([name, schema]) =>
    [name, ...(schema.notes.old ?? [])].map((key) => [key.toLowerCase(), { name, schema }] as const),
  ),
);

/** Omits the fields that are invalid or need conversion, such as durations. */
export function checkOutline(check: unknown): CheckDefinition {
  const outline: Record<string, unknown> = {};
  for (const [key, value] of Object.entries(isRecord(check) ? check : {})) {
    const field = CHECK_FIELDS.get(key.toLowerCase());
    if (field && value && validationError(field.schema, value) === undefined) outline[field.name] = value;
  }
  return outline;
}
