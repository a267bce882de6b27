/** Bugs that the reachability oracle must find. Each breaks one rule while the source is loaded. */

import type { Edit } from '../bugs.ts';

export interface ReachabilityBug {
  readonly name: string;
  readonly caughtBy: RegExp;
  /** A seed of the theme that exposes it. Later seeds of that theme are tried too. */
  readonly seed: number;
  readonly edits: readonly Edit[];
}

const REQUESTS = 'node/agent/floating/opinion-requests.ts';
const HEALTH = 'node/agent/floating/floating-health.ts';
const CRASHES = 'node/agent/crashes/crash-detector.ts';
const DELIVERY = 'node/agent/floating/heartbeat-delivery.ts';
const TIMING = 'shared/floating/floating-timing.ts';
const WATCH = 'node/agent/crashes/port-watch.ts';
const MONITOR = 'node/agent/checks/monitor.ts';
const CONNECTION = 'node/agent/checks/held-connection.ts';
const LEADER = 'node/server/leader/floating';
const PATHS = `${LEADER}/gateway-paths.ts`;
const FAILOVER = 'node/server/leader/floating/failover.ts';
const SYNC = 'node/agent/anti-entropy/messages.ts';
const RELAY = 'gateway/routes/virtual-agent/relay.ts';
const ASSIGN =
  'for (const id of await this.#options.state.write(floatingAssign, { moves: batch })) moved.add(id);';

function bug(
  name: string,
  seed: number,
  caughtBy: RegExp,
  file: string,
  find: string,
  replace: string,
): ReachabilityBug {
  return { name, seed, caughtBy, edits: [{ file, find, replace }] };
}

export const BUGS: readonly ReachabilityBug[] = [
  bug(
    'no-second-opinion',
    0,
    /healthy \S+tcp\d is failing/,
    REQUESTS,
    'changesStatus || failure.isOverruled',
    'false',
  ),
  bug('no-deadline', 0, /still in discovery/, TIMING, 'SECOND_OPINION_MS = 2000', 'SECOND_OPINION_MS = 7000'),
  bug(
    'overruled-service-stays',
    0,
    /no service left/,
    `${LEADER}/opinions.ts`,
    'await this.#balancer.moveToWitness(found.record, witness, check);',
    ';',
  ),
  bug(
    'silent-witness-not-replaced',
    411,
    /healthy \S+tcp\d is failing/,
    TIMING,
    'MAX_WITNESSES = 3',
    'MAX_WITNESSES = 1',
  ),
  bug('same-witness', 5, /has not settled/, REQUESTS, 'attempt: failure.attempts++', 'attempt: 0'),
  bug(
    'no-move-backoff',
    5,
    /elusive\S+ moved/,
    `${LEADER}/move-backoff.ts`,
    'untilMs: nowMs + backoffMs(BACKOFF, repeats)',
    'untilMs: nowMs',
  ),
  bug(
    'no-relay',
    1,
    /healthy \S+ttl\d is failing/,
    RELAY,
    'const relayed = poller.hasLeader()',
    'const relayed = false',
  ),
  {
    name: 'registration-moves',
    seed: 1,
    caughtBy: /moved without a reason/,
    edits: [
      { file: `${LEADER}/placement.ts`, find: 'if (kept !== undefined) return kept;', replace: '' },
      { file: 'node/server/virtual-agent/floating-writes.ts', find: '{ stays: true }', replace: '{}' },
    ],
  },
  bug(
    'expiry-without-grace',
    72,
    /healthy \S+ttl\d is failing|session was lost/,
    REQUESTS,
    'Math.min(ttlMs, MAX_HEARTBEAT_GRACE_MS)',
    '0',
  ),
  bug(
    'removal-without-confirmation',
    68,
    /healthy \S+ was removed/,
    REQUESTS,
    "if (this.#contact === 'unsupported') return [{ kind: 'remove'",
    "if (true) return [{ kind: 'remove'",
  ),
  bug(
    'removal-after-outage',
    225,
    /removed right after an outage/,
    REQUESTS,
    'nowMs - this.#contactSinceMs < periodMs',
    'false',
  ),
  bug(
    'no-balance',
    2,
    /did not get \S+ back/,
    `${LEADER}/hosts.ts`,
    'order.slice(0, order.indexOf(current))',
    '[]',
  ),
  bug(
    'move-without-trial',
    5,
    /keeps moving|has not settled/,
    `${LEADER}/live-mover.ts`,
    'if (!(await this.#passesOn(node, record, passedCheck))) continue;',
    '',
  ),
  bug(
    'move-without-release',
    2,
    /acknowledged update \S+ \S+ was lost/,
    DELIVERY,
    'this.#released.set(checkId, this.#nowMs() + RELEASE_MS);\n    return',
    'return',
  ),
  bug(
    'no-failover-grace',
    52,
    /moved without a reason/,
    FAILOVER,
    'since + floatingMoveAfterMs - nowMs',
    '0',
  ),
  bug(
    'opt-out-ignored',
    2,
    /was drained and still has|healthy \S+ is failing/,
    `${LEADER}/hosts.ts`,
    '!isDraining && isHealthy',
    'isHealthy',
  ),
  bug(
    'maintenance-before-drain',
    2,
    /healthy \S+ is failing/,
    'node/agent/registrar/maintenance-mode.ts',
    'await drain();',
    ';',
  ),
  bug(
    'disagreement-unreported',
    0,
    /no finding names/,
    `${LEADER}/disagreements.ts`,
    'if (isRepeatable) findings',
    'if (false) findings',
  ),
  bug(
    'relay-unreported',
    1,
    /no finding names/,
    `${LEADER}/relay.ts`,
    'if (unreachable === node)',
    'if (false)',
  ),
  bug('isolated-agent-keeps-services', 6, /still in discovery/, `${LEADER}/hosts.ts`, ' && !isIsolated', ''),
  {
    name: 'isolated-agent-swallows-heartbeats',
    seed: 40,
    caughtBy: /healthy \S+ttl\d is failing/,
    edits: [
      { file: RELAY, find: ' || headerOf(direct.headers, ISOLATED_HEADER) !== undefined', replace: '' },
      // A move changes this report, which also leads a gateway that reaches the leader to the new agent.
      {
        file: 'gateway/routes/virtual-agent/heartbeats.ts',
        find: ' && namedMs >= this.#context.poller.sharedCheckMs()',
        replace: '',
      },
    ],
  },
  bug(
    'tidy-anti-entropy',
    518,
    /healthy \S+ was removed|registered \S+ was lost/,
    SYNC,
    'KeepFloating: true,',
    '',
  ),
  bug('hint-ignored', 9, /killed \S+ is still/, HEALTH, 'else this.#crashes.suspect(serviceId);', ''),
  bug('single-probe', 9, /killed \S+ is still/, TIMING, '[0, 50, 250, 1000]', '[0]'),
  bug('crash-below-threshold', 9, /killed \S+tcp\d is still/, CRASHES, 'runner.force(', 'runner.publish('),
  bug('port-never-accepted', 9, /healthy udp\S+ is failing/, WATCH, ' || !this.#isProven()', ''),
  bug(
    'late-heartbeat-restores',
    9,
    /dead \S+ is back|killed \S+ is still/,
    DELIVERY,
    'admits(checkId, truncated, source))',
    'admits(checkId, truncated, source) || true)',
  ),
  bug('hung-gateway-restores', 1234, /dead \S+ is back/, TIMING, 'BURST_MS = 2000', 'BURST_MS = 0'),
  bug(
    'deferred-heartbeat-lost',
    9,
    /restarted \S+ttl\d is not back/,
    WATCH,
    'if (isHeartbeat) this.#deferred.set(check, result);',
    '',
  ),
  bug(
    'crash-without-witness',
    11,
    /healthy \S+ is failing/,
    WATCH,
    "verdict?.kind === 'confirmed' ||",
    'verdict ||',
  ),
  bug(
    'timeout-confirms-crash',
    28,
    /healthy \S+ is failing/,
    `${LEADER}/second-opinion.ts`,
    '|| result.isRefused === true',
    '|| true',
  ),
  bug(
    'expiry-without-path',
    10,
    /healthy \S+ is failing/,
    PATHS,
    'nowMs - gateway.heardMs > marginMs) return marginMs',
    'nowMs - gateway.heardMs > marginMs) return 0',
  ),
  bug(
    'no-ttl-after-return',
    95,
    /healthy \S+ is failing/,
    PATHS,
    'upSinceMs + path.ttlMs - nowMs',
    'upSinceMs - nowMs',
  ),
  bug(
    'path-never-returns',
    10,
    /dead hanging\S+ is still|output of \S+ hides/,
    'gateway/upstream/presence.ts',
    'this.#listedMs = nowMs;',
    '',
  ),
  bug(
    'port-unwatched-without-path',
    10,
    /dead crashing\S+ is still/,
    'node/agent/floating/gateway-waits.ts',
    'this.#crashes.probe(check.ServiceID);',
    '',
  ),
  bug(
    'wait-unpublished',
    27,
    /output of \S+ hides/,
    'node/agent/local/local-state.ts',
    ' && !changesCurrency',
    '',
  ),
  bug(
    'gateway-lost-in-move',
    14,
    /healthy \S+ is failing/,
    PATHS,
    "path.gateway || (this.#moved?.get(check) ?? '')",
    'path.gateway',
  ),
  bug(
    'restore-marks-node-first',
    12,
    /healthy \S+ is failing/,
    'node/agent/anti-entropy/driver.ts',
    'if (delay) await delay;',
    '',
  ),
  bug(
    'blame-without-proof',
    13,
    /moved without a reason|history blames/,
    `${LEADER}/disagreements.ts`,
    '[1, 3, 4, 4]',
    '[1]',
  ),
  bug(
    'restart-needs-gateway',
    27,
    /ready crashing\S+ is hidden/,
    HEALTH,
    'this.#suspended.accepted(id)',
    'id',
  ),
  bug('restart-unnoticed', 49, /rolling\S+ is (not back|hidden)/, WATCH, '!facts.hasProbedCheck()', 'true'),
  bug(
    'one-run-after-restart',
    15,
    /rolling\S+ is (not back|hidden)/,
    MONITOR,
    'runNumber, pauseMs }',
    'runNumber }',
  ),
  bug(
    'return-below-threshold',
    15,
    /is back below its threshold/,
    MONITOR,
    "(check.definition, 'critical')",
    '(check.definition)',
  ),
  bug('serial-server-held', 15, /serial\S+ is blocked/, CONNECTION, 'needsTest && ', 'false && '),
  bug(
    'keep-alive-expiry-probed',
    15,
    /is probed without a reason/,
    CONNECTION,
    'if (stayedOpen(outcome)) failures = 0;',
    'if (stayedOpen(outcome)) this.#events.lost();',
  ),
  bug(
    'ended-request-delays-expiry',
    16,
    /dead vanishing\S+ttl\d is (listed|still)/,
    HEALTH,
    'else this.#crashes.suspect(serviceId);',
    "else this.#options.registry().runner.renewTtl('service:' + serviceId, '');",
  ),
  {
    name: 'move-in-two-commands',
    seed: 8,
    caughtBy: /healthy \S+ was removed|registered \S+ was lost/,
    edits: [
      {
        file: FAILOVER,
        find: 'import { floatingAssign,',
        replace: `import { placedService } from '../../../state/catalog/floating-records.ts';
          import { floatingDeregister, floatingRegister,`,
      },
      {
        file: FAILOVER,
        find: ASSIGN,
        replace: `for (const { id, node } of batch) {
          const record = this.#options.tables().floating.get(nameKey(id));
          if (record === undefined) continue;
          const { parts } = placedService(this.#options.tables(), record);
          await this.#options.state.write(floatingDeregister, { id, generation: 0, release: false });
          const entry = { Datacenter: '', ID: '', Node: node, Address: '127.0.0.1', TaggedAddresses: null, NodeMeta: null,
            Service: null, Check: null, Checks: null, SkipNodeUpdate: true };
          await this.#options.state.write(floatingRegister, { node: entry, parts, replaceChecks: true });
          moved.add(id);
        }`,
      },
    ],
  },
  {
    name: 'death-before-move',
    seed: 8,
    caughtBy: /healthy \S+ is failing on \S+ Agent not live/,
    edits: [
      { file: 'node/server/leader/catalog-reconciler.ts', find: ', UnlessFloating: isCleared', replace: '' },
      {
        file: FAILOVER,
        find: ASSIGN,
        replace: `this.#options.env.clock.setTimer(500, () => this.#options.state.write(floatingAssign, { moves: batch }).catch(() => {}));
          for (const { id } of batch) moved.add(id);`,
      },
    ],
  },
];
