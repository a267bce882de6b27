/** The files from `init` form a cluster on machines that have no IPv4 address. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { CURRENT } from '../../../launch/member.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';

/** The client agent is in another subnet, and also has an address that the server cannot reach. */
const SCRIPT = `
mount -t tmpfs tmpfs /run && cd /run
ip netns add client
ip link add eth0 type veth peer name eth0 netns client
for ip in ip 'ip -n client'; do $ip link set lo up; $ip link set eth0 up; done
ip address add $PREFIX:1::1/64 dev eth0 nodad
ip route add $PREFIX:2::/64 dev eth0
for address in $PREFIX:2::1 $OTHER::1; do ip -n client address add $address/64 dev eth0 nodad; done
ip -n client route add $PREFIX:1::/64 dev eth0

"$NODE" "$AGENT" init -out . -address $PREFIX:1::1 -data-dir /run/data >&2
"$NODE" "$AGENT" agent -config-file server1/agent.json >&2 &
"$NODE" "$GATEWAY" -config-file gateway/gateway.env -listen '[::1]:8510' >&2 &
ip netns exec client "$NODE" "$AGENT" agent -config-file client/agent.json -node client -data-dir client-data >&2 &
get() { curl -fsg -H "X-Consul-Token: $(cat management.token)" "$@"; }
until get 'http://[::1]:8510/v1/catalog/node/client' | grep -o '"Address":"[^"]*"'; do kill -0 $!; sleep 0.2; done
get --cacert client/ca.pem --resolve "localhost:8501:[$PREFIX:2::1]" https://localhost:8501/v1/status/leader
`;

test.skipIf(!canUseNamespaces()).for([
  ['fd00:1', '2001:db8'],
  ['2001:db8', 'fd00:1'],
])('a server, a client agent and a gateway start in %s::/32', async ([PREFIX, OTHER], { signal }) => {
  const programs = { NODE: process.execPath, AGENT: CURRENT.agent, GATEWAY: CURRENT.gateway };
  const { stdout } = await promisify(execFile)(
    'unshare',
    ['--net', '--pid', '--fork', '--kill-child', '--mount-proc', 'bash', '-ec', SCRIPT],
    { env: { PATH: process.env.PATH, PREFIX, OTHER, ...programs }, signal, killSignal: 'SIGKILL' },
  );
  expect(stdout.trim()).toBe(`"Address":"${PREFIX}:2::1"\n"[${PREFIX}:1::1]:8300"`);
});
