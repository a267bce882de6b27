/** Imitates the device list of netbox-plugin-prometheus-sd 2, which has one target group per device and no pages. */

import { textHash } from '../../../shared/collections/text-hash.ts';
import { startFakeAgent } from './fake-agent.ts';

export const NETBOX_TOKEN = '0123456789abcdef0123456789abcdef01234567';
const PATH = '/api/plugins/prometheus-sd/devices/';

interface Device {
  /** A device may have no name. A config context may add `:port`. */
  readonly name: string | null;
  readonly ip?: string;
  readonly status?: string;
  /** Custom fields. */
  readonly exporter?: string;
  readonly password?: string;
}

/** @param names a name alone stands for an active device at 127.0.0.1 */
export async function startFakeNetbox(names: readonly (Device | string | null)[]) {
  const state = { names, isDown: false };
  const server = await startFakeAgent({
    [`GET ${PATH}`]: ({ headers, query }) => {
      if (state.isDown) return { status: 502, body: '<html><body>Bad Gateway</body></html>' };
      if (headers.authorization !== `Token ${NETBOX_TOKEN}`)
        return { status: 403, body: { detail: 'Authentication credentials were not provided.' } };
      const body = state.names
        .map((name) => groupOf(name === null || typeof name === 'string' ? { name, ip: '127.0.0.1' } : name))
        .filter(({ labels }) => [null, labels.__meta_netbox_status].includes(query.get('status')));
      return { headers: { 'Content-Type': 'application/json' }, body };
    },
  });
  return Object.assign(state, server, { url: `http://${server.address}${PATH}` });
}

function groupOf({ name: target, ip, status = 'active', exporter = 'None', password }: Device) {
  const labels = {
    __meta_netbox_status: status,
    __meta_netbox_id: String(textHash(target ?? '', 1)),
    __meta_netbox_model: 'Device',
    __meta_netbox_name: target?.replace(/:\d+$/, '') ?? null,
    ...(ip && { __meta_netbox_primary_ip: ip, __meta_netbox_primary_ip4: ip }),
    __meta_netbox_site: 'Campus A',
    __meta_netbox_site_slug: 'campus-a',
    __meta_netbox_tags: 'Linux,Rack 4',
    __meta_netbox_tag_slugs: 'linux,rack-4',
    __meta_netbox_custom_field_exporter: exporter,
    ...(password && { __meta_netbox_custom_field_ipmi_password: password }),
    __meta_netbox_role: 'Server',
    __meta_netbox_role_slug: 'server',
  };
  return { targets: [target], labels };
}
