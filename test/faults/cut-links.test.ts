/** Runs the cut-links scenario of the fault-injection harness, and prints its report. */

import { expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../launch/process.ts';
import { canUseNamespaces, hasTool } from '../e2e/tools.ts';

/** The exit status alone would not reveal a check that never ran. */
const CHECKS = [
  'updating a service just after the gateway is cut from its agent',
  'registering a service just after the gateway is cut from its agent',
  'deregistering a service just after the gateway is cut from its agent',
  "a client agent's prepared query follows a failure and a recovery",
  'DNS of the gateway is current while a follower is cut from the leader',
  'DNS of a gateway with {"max_stale":"5s"} is current while a follower is cut from the leader',
  'DNS of a gateway with {"allow_stale":false} is current while a follower is cut from the leader',
  'DNS of a client agent is current while a follower is cut from the leader',
  "a failed agent-local check reaches the catalog while the client agent's server is cut from the leader",
  "a failed floating check reaches the catalog while the client agent's server is cut from the leader",
  'the list of consumers names the cut follower as a gap',
  "the follower's lookups arrive once after the repair",
  'a failed agent-local check reaches the catalog while the client agent is cut from its server',
  'a failed floating check reaches the catalog while the client agent is cut from its server',
  'the gateway uses a healed link',
  'no change is lost or duplicated',
  'the gateway replaces dropped connections',
  "a restarted gateway's first write succeeds without its link to the leader",
];

test.runIf(canUseNamespaces() && hasTool('nft') && hasTool('ss'))(
  'answers stay current and dead connections are replaced while single links are cut',
  async () => {
    const run = startProcess({
      name: 'chaos',
      args: [`${import.meta.dirname}/../chaos/main.ts`, '--cut-links'],
    });
    onTestFinished(() => run.stop());
    const { code } = await run.exited;
    process.stdout.write(run.output());
    expect(code, run.output()).toBe(0);
    expect(run.output().match(/(?<=^ok +)\S.*?(?=: )/gm)).toEqual(CHECKS);
  },
);
