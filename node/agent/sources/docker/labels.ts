/** Reads the `SERVICE_*` labels and variables of one container port, with Registrator's names. */

import { metadataProblem } from '../../../../shared/catalog/metadata.ts';
import { parseDurationNs } from '../../../../shared/formats/durations.ts';
import { joinHostPort } from '../../../../shared/formats/go-errors.ts';
import { parseBool } from '../../../../shared/formats/parse-bool.ts';
import { parseStatusCodes, withStatusCodes } from '../../../../shared/instances/status-codes.ts';
import type { CheckDefinition } from '../../../../shared/model/definitions.ts';
import { type Container, LABEL_PREFIX } from './container.ts';

const DEFAULT_INTERVAL_NS = 10e9;
const CHECK_KINDS = ['check_http', 'check_https', 'check_tcp', 'check_grpc', 'check_ttl'];
const CHECK_OPTIONS = [
  'check_interval',
  'check_timeout',
  'check_initial_status',
  'check_deregister_after',
  'check_http_method',
  'check_https_method',
  'check_passing_status_codes',
  'check_grpc_use_tls',
  'check_tls_skip_verify',
];
const SCRIPTS = ['check_script', 'check_cmd'];

export interface Setting {
  /** As written, such as `SERVICE_80_NAME`. */
  readonly label: string;
  readonly value: string;
  readonly isForPort: boolean;
  readonly isVariable: boolean;
}

/** By name in lower case, without prefix and port: `check_http`. */
export type Settings = ReadonlyMap<string, Setting>;

export class LabelError extends Error {
  constructor({ label }: Setting, problem: string) {
    super(`${label}: ${problem}`);
  }
}

/** A setting for the port overrides a general one, and then a label overrides a variable. An empty one is unset. */
export function settingsOf({ labels, environment }: Container, port: string): Settings {
  const settings = new Map<string, Setting>();
  for (const isForPort of [false, true])
    for (const source of [environment, labels])
      for (const [label, value] of source) {
        const [ownPort, name] = splitLabel(label);
        if (ownPort !== (isForPort ? port : '')) continue;
        if (value === '') settings.delete(name);
        else settings.set(name, { label, value, isForPort, isVariable: source === environment });
      }
  return settings;
}

/** The label that names a service, by its port, or '' for all ports. Ignored ports are left out. */
export function nameLabels(container: Container): Map<string, string> {
  const found = new Map<string, string>();
  for (const port of ['', ...labelledPorts(container)]) {
    const settings = settingsOf(container, port);
    const name = settings.get('name');
    if (name === undefined || isOn(settings.get('ignore'))) continue;
    // A port that is an exception to `SERVICE_IGNORE` may have the general name.
    if (name.isForPort || !found.has('')) found.set(port, name.label);
  }
  return found;
}

/** The ports that have settings of their own. */
export function labelledPorts({ labels, environment }: Container): Set<string> {
  const ports = [...environment.keys(), ...labels.keys()].map((label) => splitLabel(label)[0]);
  return new Set(ports.filter((port) => port !== ''));
}

function splitLabel(label: string): [port: string, name: string] {
  const [, port = '', name = ''] = /^(?:(\d+)_)?(.*)$/s.exec(label.slice(LABEL_PREFIX.length)) ?? [];
  return [port, name.toLowerCase()];
}

/** As in Registrator, any value switches a setting on. Those that mean false do not. */
export function isOn(setting: Setting | undefined): boolean {
  return setting !== undefined && parseBool(setting.value) !== false;
}

const isReserved = (name: string) => /^(?:name|id|tags|ignore|check_.*)$/s.test(name);

/** The settings that would affect this port alone. Other variables may belong to the application. */
export function ownSettings(container: Container, port: string): Setting[] {
  return [...settingsOf(container, port)].flatMap(([name, setting]) =>
    setting.isForPort && name !== 'ignore' && (!setting.isVariable || isReserved(name)) ? setting : [],
  );
}

/** Variables are left out, because they often hold secrets. @throws LabelError */
export function metaOf(settings: Settings): Record<string, string> {
  const pairs: [string, string][] = [];
  for (const [name, setting] of settings) {
    if (setting.isVariable || isReserved(name)) continue;
    const problem = metadataProblem({ [name]: setting.value });
    if (problem !== undefined) throw new LabelError(setting, problem);
    pairs.push([name, setting.value]);
  }
  return Object.fromEntries(pairs);
}

/** The check that the settings declare. It can probe only the instance's own address. @throws LabelError */
export function checkOf(settings: Settings, address: string, port: number): CheckDefinition | undefined {
  for (const [name, setting] of settings) {
    const isKnown = [CHECK_KINDS, CHECK_OPTIONS, SCRIPTS].some((names) => names.includes(name));
    if (name.startsWith('check_') && !isKnown && !setting.isVariable)
      throw new LabelError(setting, 'unknown check setting');
  }
  const declared = declaredChecks(settings);
  const script = declared.find(([name]) => SCRIPTS.includes(name));
  if (script !== undefined)
    throw new LabelError(script[1], "labels cannot run scripts; use the container's HEALTHCHECK");
  const [first, second] = declared;
  if (first === undefined) return undefined;
  const [kind, setting] = first;
  if (second !== undefined) throw new LabelError(second[1], `conflicts with ${setting.label}`);
  const status = settings.get('check_initial_status');
  if (status !== undefined && !['passing', 'warning', 'critical'].includes(status.value))
    throw new LabelError(status, 'it must be passing, warning or critical');
  const [interval, timeout, deregisterAfter] = ['interval', 'timeout', 'deregister_after'].map((name) =>
    settings.get(`check_${name}`),
  );
  const common = {
    ...(status && { Status: status.value }),
    ...(deregisterAfter && { DeregisterCriticalServiceAfter: durationNs(deregisterAfter) }),
  };
  if (kind === 'check_ttl') return { ...common, TTL: durationNs(setting) };
  return {
    ...common,
    ...probeOf(kind, setting, settings, joinHostPort(address, port)),
    Interval: interval ? durationNs(interval) : DEFAULT_INTERVAL_NS,
    ...(timeout && { Timeout: durationNs(timeout) }),
    ...(isOn(settings.get('check_tls_skip_verify')) && { TLSSkipVerify: true }),
  };
}

/** A check overrides those of other kinds in the same order as in `settingsOf`. */
function declaredChecks(settings: Settings): [kind: string, setting: Setting][] {
  const rank = ({ isForPort, isVariable }: Setting) => (isForPort ? 2 : 0) + (isVariable ? 0 : 1);
  const checks = [...settings].filter(
    ([name, setting]) => SCRIPTS.includes(name) || (CHECK_KINDS.includes(name) && isOn(setting)),
  );
  const highest = Math.max(...checks.map(([, setting]) => rank(setting)));
  return checks.filter(([, setting]) => rank(setting) === highest);
}

function probeOf(kind: string, setting: Setting, settings: Settings, target: string): CheckDefinition {
  if (kind === 'check_tcp') return { TCP: target };
  if (kind === 'check_grpc')
    return { GRPC: target, ...(isOn(settings.get('check_grpc_use_tls')) && { GRPCUseTLS: true }) };
  // Any other first character could extend the host.
  if (!setting.value.startsWith('/')) throw new LabelError(setting, 'it must be a path that starts with /');
  const method = settings.get(`${kind}_method`);
  const listed = settings.get('check_passing_status_codes');
  const codes = parseStatusCodes(listed?.value ?? '');
  if (listed && codes.length === 0)
    throw new LabelError(listed, 'it must be a list of status codes, such as 200,401');
  const HTTP = `${kind.slice('check_'.length)}://${target}${setting.value}`;
  return withStatusCodes({ HTTP, ...(method && { Method: method.value }) }, codes);
}

function durationNs(setting: Setting): number {
  try {
    const parsed = parseDurationNs(setting.value);
    if (parsed > 0) return parsed;
  } catch {
    // Reported below.
  }
  throw new LabelError(setting, 'it must be a positive duration, such as 10s');
}
