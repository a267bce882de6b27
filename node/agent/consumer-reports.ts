/** Sends an agent's member report, with its clock and counts, to the leader. */

import type { LookupCounter } from '../../shared/consumers/lookup-counter.ts';
import { startReporting } from '../../shared/consumers/reporter.ts';
import type { Env, Timer } from '../../shared/env.ts';
import { toConsulError } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { AgentTokens } from '../acl/agent-tokens.ts';
import { isUnresolved } from '../acl/remote-tokens.ts';
import type { Config } from '../config/config.ts';
import { memberReport } from '../rpc/endpoints.ts';
import type { Core } from './core.ts';

export function reportConsumers(
  counter: LookupCounter | undefined,
  { config, env, log }: { readonly config: Config; readonly env: Env; readonly log: Logger },
  { backend, callers, callerTable }: Core,
  tokens: AgentTokens,
): Timer {
  return startReporting(counter, {
    intervalMs: config.consumerReportIntervalMs,
    env,
    log,
    callers: callerTable,
    async accessorOf(token) {
      try {
        const caller = await callers(token);
        if (isUnresolved(caller)) throw new Error('no server can resolve tokens');
        return caller.accessor;
      } catch (error) {
        // `refused` is a secret that no token can have.
        if (['permission-denied', 'refused'].includes(toConsulError(error).code)) return '';
        throw error;
      }
    },
    send(counts) {
      const report = { name: config.nodeName, wallMs: Math.floor(env.clock.nowMs()), counts };
      const options = { datacenter: '', token: tokens.agent };
      return backend.write(memberReport, { source: 'agent', report }, options);
    },
  });
}
