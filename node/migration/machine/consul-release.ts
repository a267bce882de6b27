/**
 * Adapts an agent's persisted files to one release of Consul. Consul skips a file with a field that it does not
 * know, and would then advertise a service without its check.
 */

import { extendedKeys, withoutExtendedKeys } from '../../../shared/catalog/meta-keys.ts';
import { isEmptyJson } from '../../../shared/formats/json.ts';
import { isPlainObject } from '../../../shared/model/schema.ts';

/** The oldest release from which machines move. It knows every field that `ADDED_IN` does not list. */
export const OLDEST_RELEASE = '1.8';

/** Fields by their path in a service, check or token file. */
const ADDED_IN: Readonly<Record<string, string>> = {
  'ChkType.TLSServerName': '1.10',
  'ChkType.H2PING': '1.11',
  'ChkType.H2PingUseTLS': '1.11',
  'ChkType.FailuresBeforeWarning': '1.11',
  'ChkType.DisableRedirects': '1.12',
  'ChkType.UDP': '1.13',
  'ChkType.OSService': '1.14',
  'ChkType.TCPUseTLS': '1.16.2',
  'Service.SocketPath': '1.10',
  'Service.Locality': '1.16',
  'Service.Ports': '1.22',
  'Service.Proxy.LocalServiceSocketPath': '1.10',
  'Service.Proxy.Mode': '1.10',
  'Service.Proxy.TransparentProxy': '1.10',
  'Service.Proxy.AccessLogs': '1.15',
  'Service.Proxy.EnvoyExtensions': '1.15',
  'Service.Proxy.Upstreams.LocalBindSocketPath': '1.10',
  'Service.Proxy.Upstreams.LocalBindSocketMode': '1.10',
  'Service.Proxy.Upstreams.DestinationPartition': '1.11',
  'Service.Proxy.Upstreams.DestinationPeer': '1.13',
  'Service.Proxy.EnvoyExtensions.ConsulVersion': '1.16',
  'Service.Proxy.EnvoyExtensions.EnvoyVersion': '1.16',
  config_file_service_registration: '1.15',
  dns: '1.17',
};
const WINDOWS_ONLY = 'ChkType.OSService';
const PROCONSUL_ONLY = 'ChkType.PassingStatusCodes';
const RENAMED = { field: 'agent_recovery', before: '1.11', was: 'agent_master' };

/**
 * @param content a file as Proconsul writes it
 * @returns the file without the fields that the release lacks, and a line for each of them that had a value
 */
export function forRelease(release: string, content: string): { content: string; losses: string[] } {
  const isBefore = (other: string) => release.localeCompare(other, 'en', { numeric: true }) < 0;
  const losses = new Set<string>();
  const adapt = (value: unknown, at: string): unknown => {
    if (Array.isArray(value)) return value.map((item) => adapt(item, at));
    if (!isPlainObject(value)) return value;
    const entries = Object.entries(value).flatMap(([name, inner]) => {
      const path = at + name;
      if (path === RENAMED.field && isBefore(RENAMED.before)) return [[RENAMED.was, inner]];
      if (path === WINDOWS_ONLY && process.platform !== 'win32')
        losses.add(`${name} needs Consul on Windows`);
      if (path === PROCONSUL_ONLY) losses.add(`${name} needs Proconsul`);
      if (path === 'Service.Meta' && isPlainObject(inner)) {
        for (const key of extendedKeys(inner)) losses.add(`Consul cannot store the Meta key ${key}`);
        return [[name, withoutExtendedKeys(inner)]];
      }
      const since = Object.hasOwn(ADDED_IN, path) ? ADDED_IN[path] : undefined;
      if (since === undefined || !isBefore(since)) return [[name, adapt(inner, `${path}.`)]];
      if (inner && !isEmptyJson(inner)) losses.add(`${name} needs Consul ${since}`);
      return [];
    });
    return Object.fromEntries(entries);
  };
  return { content: JSON.stringify(adapt(JSON.parse(content), '')), losses: [...losses] };
}
