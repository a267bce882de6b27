/**
 * Lets 600 clients each upload 500 kB twice, and prints the peak RSS of members that have 512 MiB.
 *
 *   --baseline RELEASE   measures that release instead
 *   --cgroup             lets the kernel enforce the limit, which is otherwise configured
 */

import { parseArgs } from 'node:util';
import { type Flood, floodWithUploads } from '../../test/acceptance/security/upload-flood.ts';
import { baselineBuild } from '../../test/releases.ts';

const { values } = parseArgs({ options: { baseline: { type: 'string' }, cgroup: { type: 'boolean' } } });
const FLOODS: readonly Flood[] = [
  { via: 'server', callers: 1 },
  { via: 'server', callers: 600 },
  { via: 'client', callers: 600 },
  { via: 'gateway', callers: 600 },
];

for (const flood of FLOODS) {
  const outcome = await floodWithUploads({
    ...flood,
    isEnforced: values.cgroup === true,
    ...(values.baseline !== undefined && { release: baselineBuild(values.baseline) }),
  });
  console.log(JSON.stringify({ ...flood, ...outcome }));
}
