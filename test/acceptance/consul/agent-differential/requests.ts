/** Generates random agent and session requests over a few IDs, so that most of them repeat or collide. */

import { type Random, randomInt } from '../../../../shared/env.ts';
import type { Probe } from './targets.ts';

export interface ApiRequest {
  readonly method: 'GET' | 'PUT';
  /** Relative to `/v1/`. */
  readonly path: string;
  readonly body?: object | undefined;
  /** The check IDs that the request gives to a service. */
  readonly claims?: { readonly service: string; readonly checks: readonly string[] };
  /** Addresses the node, which a gateway's caller has to name. */
  readonly isForNode?: boolean;
}

export type Step =
  | ({ readonly kind: 'request' } & ApiRequest)
  | { readonly kind: 'lock'; readonly check: string }
  | { readonly kind: 'session'; readonly action: 'renew' | 'destroy'; readonly age: number }
  | { readonly kind: 'move'; readonly service: string };

export const SERVICES = ['db', 'web1', 'web2', 'web3'];
export const nameOf = (id: string): string => id.replace(/\d$/, '');

/**
 * A check's `Notes` say where it settles: at a status, or at that of `alias:SERVICE`.
 *
 * @returns a function from the service IDs of the registered TTL checks, by check ID, to the next step
 */
export function stepGenerator(
  random: Random,
  probes: readonly Probe[],
): (ttls: ReadonlyMap<string, string>) => Step {
  const pick = <T>(...items: readonly T[]): T => items[randomInt(random, items.length)] as T;
  const ttl = () => ({ TTL: '1h', ...pick({}, {}, { Status: 'passing' }, { Status: 'warning' }) });
  const checkOf = (service: string): readonly [id: string, definition: object] => {
    // Only earlier services are targets, because a cycle of aliases has no single outcome.
    const target = pick('db', ...SERVICES.slice(0, SERVICES.indexOf(service)));
    const kind = pick('ttl', 'ttl', 'shared', 'probe', service === target ? 'ttl' : 'alias');
    // An ID keeps its probe, because Consul 1.8 goes on running a replaced one.
    const { CheckID, ...probe } = pick(...probeChecks(service, probes));
    if (kind === 'probe') return [CheckID, probe];
    if (kind === 'alias') return [`${service}-alias`, { AliasService: target, Notes: `alias:${target}` }];
    return [kind === 'shared' ? 'alive' : `${service}-ttl`, ttl()];
  };
  const registerService = (ID: string): Step => {
    const checks = new Map(Array.from({ length: pick(0, 1, 2, 3) }, () => checkOf(ID)));
    const body = {
      ID,
      Name: nameOf(ID),
      Address: '198.51.100.1',
      Port: pick(80, 80, 81),
      Tags: pick([], ['blue']),
      Checks:
        checks.size === 0 ? pick([], [ttl()]) : [...checks].map(([CheckID, rest]) => ({ CheckID, ...rest })),
    };
    const path = `agent/service/register${pick('', '', '', '?replace-existing-checks=true')}`;
    return put(path, { body, claims: { service: ID, checks: [...checks.keys()] } });
  };
  // Every seed covers every probe, also across a move.
  const opening: Step[] = [
    put('agent/service/register', {
      body: { ID: 'all', Name: 'all', Tags: [], Checks: probeChecks('all', probes) },
    }),
    { kind: 'move', service: 'all' },
    put('agent/service/deregister/all'),
  ];
  return (ttls) => {
    const fixed = opening.shift();
    if (fixed !== undefined) return fixed;
    const service = pick(...SERVICES);
    const [anyCheck] = checkOf(service);
    const [check, owner] = pick<readonly [string, string]>(...ttls, ...ttls, [`${service}-ttl`, service]);
    const weighted: readonly (readonly [number, Step])[] = [
      [8, registerService(service)],
      [3, registerCheck(service, ...checkOf(service))],
      [4, registerCheck(owner, check, ttl())],
      [6, put(`agent/check/${pick('pass', 'pass', 'pass', 'warn', 'fail')}/${check}?note=${pick('a', 'b')}`)],
      [
        1,
        put(`agent/check/update/${anyCheck}`, { body: { Status: pick('passing', 'critical'), Output: 'c' } }),
      ],
      [1, put(`agent/check/deregister/${anyCheck}`)],
      [1, put(`agent/service/deregister/${service}`)],
      [2, put(`agent/service/maintenance/${service}?enable=${pick(true, false, false)}&reason=work`)],
      [
        3,
        get(`agent/${pick(`service/${service}`, `health/service/id/${service}`, 'health/service/name/web')}`),
      ],
      [1, pick(...NODE_WRITES)],
      [5, { kind: 'lock', check }],
      [1, { kind: 'session', action: pick('renew', 'destroy'), age: pick(1, 2, 3) }],
      [1, { kind: 'move', service }],
    ];
    return pick(...weighted.flatMap(([weight, step]) => Array<Step>(weight).fill(step)));
  };
}

const NODE_WRITES = [
  put('agent/maintenance?enable=true', { isForNode: true }),
  put('agent/check/register', { body: { Name: 'disk', TTL: '1h' }, isForNode: true }),
];

function probeChecks(service: string, probes: readonly Probe[]) {
  return probes.map(([type, probe], n) => ({
    CheckID: `${service}-${type}-${n}-probe`,
    Interval: '1s',
    ...probe,
  }));
}

function registerCheck(ServiceID: string, ID: string, definition: object): Step {
  const body = { ID, Name: ID, ServiceID, ...definition };
  return put('agent/check/register', { body, claims: { service: ServiceID, checks: [ID] } });
}

function put(path: string, rest: Partial<ApiRequest> = {}): Step {
  return { kind: 'request', method: 'PUT', path, ...rest };
}

function get(path: string): Step {
  return { kind: 'request', method: 'GET', path };
}
