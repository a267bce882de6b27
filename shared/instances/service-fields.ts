/** The rules for an instance's address, ports, weights and Meta, which registrations and patches share. */

import type { AdmitsKey } from '../catalog/meta-keys.ts';
import { instanceMetaProblem } from '../catalog/metadata.ts';
import { portsProblem } from '../catalog/service-ports.ts';
import { weightsProblem } from '../catalog/weights.ts';
import type { Service } from '../model/catalog.ts';
import { CRASH_DETECTION_META } from '../model/floating.ts';

/** Whether this is a wildcard address, which can be bound but not dialed. */
export function isAnyAddress(address: string): boolean {
  return /^(?:0\.0\.0\.0|\[?(?:::|(?:0{1,4}:){7}0{1,4})\]?)$/.test(address);
}

/** @returns the message of Consul's API, or undefined if the fields are valid */
export function fieldsProblem(
  service: Partial<Pick<Service, 'Address' | 'Meta' | 'Port' | 'Ports' | 'Weights'>>,
  admits: AdmitsKey,
): string | undefined {
  if (isAnyAddress(service.Address ?? '')) return 'Invalid service address';
  const ports = portsProblem(service);
  if (ports !== undefined) return `Invalid Ports: ${ports}`;
  const weights = weightsProblem(service.Weights);
  if (weights !== undefined) return `Invalid Weights: ${weights}`;
  const meta = serviceMetaProblem(service.Meta ?? {}, admits);
  return meta && `Invalid Service Meta: ${meta}`;
}

export function serviceMetaProblem(
  meta: Readonly<Record<string, string>>,
  admits: AdmitsKey,
): string | undefined {
  const isValid = ['true', 'false', undefined].includes(meta[CRASH_DETECTION_META]);
  return (
    instanceMetaProblem(meta, admits) ??
    (isValid ? undefined : `${CRASH_DETECTION_META} must be "true" or "false"`)
  );
}
