/** Address templates on a host whose bridge has no carrier, as `docker0` after a boot. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';

const SCRIPT = `
ip link set lo up
ip link add docker0 type bridge
ip link add port type veth peer name unplugged
ip link set port master docker0
ip address add 172.17.0.1/16 dev docker0
ip address add fd00::1/64 dev docker0
ip address add fd00::2/64 dev docker0 nodad
ip link set docker0 up
until ip link show docker0 | grep -q NO-CARRIER; do sleep 0.1; done
"$@" >&2 &
trap "kill $!" EXIT
curl --silent --noproxy '*' --retry 60 --retry-delay 1 --retry-connrefused 127.0.0.1:8500/v1/agent/self`;

test.skipIf(process.platform !== 'linux')(
  'an agent listens on the bridge, and warns about a missing interface',
  async () => {
    const agent = [
      ...[process.execPath, AGENT_PROGRAM, 'agent', '-dev'],
      '-client=127.0.0.1 {{ GetInterfaceIPs "docker0" }} {{ GetInterfaceIP "absent0" }}',
    ];
    const command = ['--map-root-user', '--net', 'sh', '-ec', SCRIPT, 'sh', ...agent];
    const { stdout, stderr } = await promisify(execFile)('unshare', command);
    expect(JSON.parse(stdout).DebugConfig.HTTPAddrs).toEqual(
      ['127.0.0.1', '172.17.0.1', '[fd00::2]'].map((host) => `tcp://${host}:8500`),
    );
    expect(stderr.match(/address template .*/g)).toEqual([
      'address template {{ GetInterfaceIP "absent0" }} matches no address',
    ]);
  },
);
