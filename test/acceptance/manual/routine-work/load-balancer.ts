/** An HTTP load balancer that follows the gateways' `/ready`, and never sends a request twice. */

import { once } from 'node:events';
import { type RequestListener, request } from 'node:http';
import { connect, type Socket } from 'node:net';
import { pipeline } from 'node:stream';
import { realEnv, repeat } from '../../../../shared/env.ts';
import { requestText } from '../../../../shared/testing/request.ts';

const PORT = 8500;
/** A stopping gateway accepts connections for one more second. */
const PROBE_MS = 250;

export function loadBalancer(gateways: readonly string[]): RequestListener {
  const unready = new Set<string>();
  for (const host of gateways)
    repeat(realEnv.clock, PROBE_MS, async () => {
      await requestText(`http://${host}:${PORT}/ready`).then(
        () => unready.delete(host),
        () => unready.add(host),
      );
    });
  let turn = 0;
  return (incoming, outgoing) => {
    const ready = gateways.filter((host) => !unready.has(host));
    const fail = ({ message }: Error) =>
      outgoing.headersSent ? outgoing.destroy() : outgoing.writeHead(502).end(`load balancer: ${message}`);
    connectToAny([...ready.slice(turn++ % ready.length), ...gateways]).then((socket) => {
      const { headers, method, url: path } = incoming;
      const sent = request({ headers, method, path, createConnection: () => socket }, (response) => {
        outgoing.writeHead(response.statusCode ?? 502, response.headers).flushHeaders();
        pipeline(response, outgoing, () => undefined);
      });
      incoming.pipe(sent.on('error', fail));
      outgoing.on('close', () => socket.destroy());
    }, fail);
  };
}

async function connectToAny([host, ...others]: readonly string[]): Promise<Socket> {
  if (host === undefined) throw new Error('no gateway accepts connections');
  const socket = connect(PORT, host);
  return once(socket, 'connect').then(
    () => socket,
    () => connectToAny(others),
  );
}
