/** Records the API's address for `docker/healthy`, which sees neither the agent's flags nor its configuration. */

import { existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { messageOf } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { Config } from '../config/config.ts';

/** Listeners that 127.0.0.1 reaches. A container without IPv6 can bind `::`, but has no `::1`. */
const ON_LOOPBACK = ['127.0.0.1', '0.0.0.0', '::'];
const UNIX = 'unix://';

/**
 * Writes one line each for the PID, URL, socket path, client certificate and key. The file lasts until the process exits.
 * A failure is only logged.
 */
export function writeHealthFile(directory: string, config: Config, log: Logger): void {
  try {
    // The containers of a pod share /dev/shm, but not their mount namespace.
    const path = join(directory, `proconsul-${statSync('/proc/self/ns/mnt').ino}`);
    if (belongsToAnotherAgent(path)) return;
    rmSync(path, { force: true });
    writeFileSync(path, `${[process.pid, ...endpointLines(config)].join('\n')}\n`, {
      flag: 'wx',
      mode: 0o600,
    });
    process.once('exit', () => rmSync(path, { force: true }));
  } catch (error) {
    log.warn("could not record the API's address for the container's health check; set CONSUL_HTTP_ADDR", {
      error: messageOf(error),
    });
  }
}

/** An agent that `docker exec` starts must not take over the check. */
function belongsToAnotherAgent(path: string): boolean {
  if (!existsSync(path)) return false;
  const pid = Number.parseInt(readFileSync(path, 'utf8'), 10);
  return existsSync(`/proc/${pid}`) && !existsSync(`/proc/self/task/${pid}`);
}

function endpointLines({ httpAddresses, httpsAddresses, ports, tls }: Config): string[] {
  const [scheme, addresses] =
    ports.http > 0 ? (['http', httpAddresses] as const) : (['https', httpsAddresses] as const);
  const hosts = addresses.map((address) => address.replace(/^\[|\]$/g, ''));
  const host = hosts.some((each) => ON_LOOPBACK.includes(each)) ? '127.0.0.1' : hosts[0];
  if (host === undefined || ports[scheme] <= 0) return [];
  const { certFile, keyFile, verifyIncoming } = tls.https;
  const identity =
    scheme === 'https' && verifyIncoming && certFile !== '' ? [resolve(certFile), resolve(keyFile)] : [];
  return host.startsWith(UNIX)
    ? [`${scheme}://localhost`, resolve(host.slice(UNIX.length)), ...identity]
    : [`${scheme}://${joinHostPort(host, ports[scheme])}`, '', ...identity];
}
