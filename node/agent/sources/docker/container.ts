/** The fields of an inspected container that registration uses. */

import { at, listAt, textAt } from '../../cloud-join/cloud-api.ts';

export const LABEL_PREFIX = 'SERVICE_';
export const SIGKILL = 9;
const SIGTERM = 15;
/** In the order of their numbers on Linux, which a container uses whatever the agent's platform. */
const SIGNALS =
  'HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS'.split(
    ' ',
  );
const REAL_TIME_SIGNALS = { RTMIN: 34, RTMAX: 64 };

export interface Container {
  readonly id: string;
  readonly name: string;
  /** Also true while it is paused. */
  readonly isRunning: boolean;
  readonly isPaused: boolean;
  readonly startedAtMs: number;
  /** `starting`, `healthy` or `unhealthy`. Empty without a health check. */
  readonly health: string;
  readonly stopSignal: number;
  /** Only those with `LABEL_PREFIX`. */
  readonly labels: ReadonlyMap<string, string>;
  readonly environment: ReadonlyMap<string, string>;
  /** `host`, `container:ID`, or a network. */
  readonly networkMode: string;
  /** By network name. */
  readonly addresses: ReadonlyMap<string, string>;
  /** The host bindings of each exposed port, by `80/tcp`. */
  readonly ports: ReadonlyMap<string, readonly Binding[]>;
}

export interface Binding {
  readonly address: string;
  readonly port: number;
}

export function parseContainer(object: unknown): Container {
  const entries = (...path: string[]): [string, unknown][] => Object.entries(at(object, ...path) ?? {});
  const prefixed = (pairs: (readonly [string, unknown])[]) =>
    new Map(
      pairs.filter(([name]) => name.startsWith(LABEL_PREFIX)).map(([name, value]) => [name, String(value)]),
    );
  const variables = listAt(object, 'Config', 'Env').map((line) => {
    const [name = '', ...value] = String(line).split('=');
    return [name, value.join('=')] as const;
  });
  const ports = [...entries('Config', 'ExposedPorts'), ...entries('NetworkSettings', 'Ports')];
  return {
    id: textAt(object, 'Id'),
    name: textAt(object, 'Name').replace(/^\//, ''),
    isRunning: at(object, 'State', 'Running') === true && at(object, 'State', 'Restarting') !== true,
    isPaused: at(object, 'State', 'Paused') === true,
    startedAtMs: Date.parse(textAt(object, 'State', 'StartedAt')),
    health: textAt(object, 'State', 'Health', 'Status'),
    stopSignal: signalNumber(textAt(object, 'Config', 'StopSignal')),
    labels: prefixed(entries('Config', 'Labels')),
    environment: prefixed(variables),
    networkMode: textAt(object, 'HostConfig', 'NetworkMode'),
    addresses: new Map(
      entries('NetworkSettings', 'Networks')
        .map(
          ([name, network]) =>
            [name, textAt(network, 'IPAddress') || textAt(network, 'GlobalIPv6Address')] as const,
        )
        .filter(([, address]) => address !== ''),
    ),
    ports: new Map(
      ports.map(([port, bindings]) => [
        port.includes('/') ? port : `${port}/tcp`,
        listAt(bindings).map((each) => ({
          address: textAt(each, 'HostIp'),
          port: Number(textAt(each, 'HostPort')),
        })),
      ]),
    ),
  };
}

/** Accepts `15`, `TERM`, `SIGTERM` and `SIGRTMIN+3`. Docker's default is SIGTERM. */
function signalNumber(text: string): number {
  if (/^\d+$/.test(text)) return Number(text);
  const name = text.toUpperCase().replace(/^SIG/, '');
  for (const [base, number] of Object.entries(REAL_TIME_SIGNALS))
    if (name.startsWith(base)) return number + Number(name.slice(base.length));
  return SIGNALS.indexOf(name) + 1 || SIGTERM;
}
