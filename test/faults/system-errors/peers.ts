/** The outside services of the installation. They only have to keep its sockets busy, and record what arrives. */

import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type RequestListener, type ServerResponse } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import { type AddressInfo, createServer as createTcpServer, type Server } from 'node:net';
import { startObjectStore } from '../../../node/agent/testing/object-store.ts';

export type Peers = Awaited<ReturnType<typeof startPeers>>;

export const S3_SECRET = 'secret';
const GRPC_SERVING = Uint8Array.of(0, 0, 0, 0, 2, 8, 1);

export async function startPeers(cleanup: AsyncDisposableStack) {
  /** The paths of HTTP requests, and the names of the other services that have received something. */
  const heard = new Set<string>();
  const tcp = async (server: Server) => {
    server.on('connection', (socket) => socket.on('error', () => undefined));
    await once(server.listen(0, '127.0.0.1'), 'listening');
    cleanup.defer(() => void server.close());
    return `127.0.0.1:${(server.address() as AddressInfo).port}`;
  };
  const udp = async (name: string, replyTo?: (message: Buffer) => Uint8Array) => {
    const socket = cleanup.use(createSocket('udp4'));
    socket.on('message', (message, { port, address }) => {
      heard.add(name);
      if (replyTo !== undefined) socket.send(replyTo(message), port, address);
    });
    await once(socket.bind(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${socket.address().port}`;
  };
  const web = createServer((request, response) => {
    heard.add(request.url ?? '');
    request.resume().on('end', () => response.end('{}'));
  });
  const grpc = createHttp2Server((_, response) => {
    response.addTrailers({ 'grpc-status': '0' });
    response.end(GRPC_SERVING);
  });
  const [docker, kubernetes] = [dockerApi(), kubernetesApi()];
  return {
    heard,
    web: await tcp(web),
    grpc: await tcp(grpc),
    statsite: await tcp(createTcpServer((socket) => socket.on('data', () => heard.add('statsite')))),
    statsd: await udp('statsd'),
    echo: await udp('echo', () => Uint8Array.of(1)),
    // Sets the flags of an NXDOMAIN answer.
    recursor: await udp('recursor', (query) => query.with(2, 0x81).with(3, 0x83)),
    s3: cleanup.adopt(await startObjectStore(S3_SECRET), (store) => store.close()),
    docker: { address: await tcp(createServer(docker.serve)), setTag: docker.setTag },
    kubernetes: { address: await tcp(createServer(kubernetes.serve)), setTag: kubernetes.setTag },
  };
}

/** An API with one service, whose tag the test changes. */
interface Source {
  readonly serve: RequestListener;
  readonly setTag: (tag: string) => void;
}

function dockerApi(): Source {
  const Labels = { SERVICE_NAME: 'container', SERVICE_TAGS: '' };
  const container = {
    Id: 'c1',
    Name: '/app',
    State: { Running: true, StartedAt: '2023-01-01T00:00:00Z' },
    Config: { Labels },
    NetworkSettings: { Ports: { '80/tcp': [{ HostIp: '0.0.0.0', HostPort: '1' }] } },
  };
  let events: ServerResponse | undefined;
  return {
    serve({ url = '' }, response) {
      response.writeHead(200, { 'Api-Version': '1.41' }).flushHeaders();
      if (url.includes('/events')) events = response;
      else response.end(JSON.stringify(url.endsWith('/containers/json') ? [container] : container));
    },
    setTag(tag) {
      Labels.SERVICE_TAGS = tag;
      events?.write(`${JSON.stringify({ Type: 'container', Action: 'start', Actor: { ID: 'c1' } })}\n`);
    },
  };
}

function kubernetesApi(): Source {
  const metadata = { namespace: 'default', name: 'pods', resourceVersion: '1', annotations: {} };
  const spec = { type: 'LoadBalancer', ports: [{ port: 1 }], externalIPs: ['127.0.0.1'] };
  const object = { metadata, spec };
  let watch: ServerResponse | undefined;
  // Ending the watch makes the syncer connect and authenticate again.
  const send = () => {
    watch?.end(`${JSON.stringify({ type: 'MODIFIED', object })}\n`);
    watch = undefined;
  };
  return {
    serve({ url = '' }, response) {
      const { pathname, searchParams } = new URL(url, 'http://localhost');
      const items = pathname.endsWith('/services') ? [object] : [];
      response.flushHeaders();
      if (!searchParams.has('watch')) response.end(JSON.stringify({ kind: 'List', metadata, items }));
      else if (items.length > 0) {
        watch = response;
        if (searchParams.get('resourceVersion') !== metadata.resourceVersion) send();
      }
    },
    setTag(tag) {
      metadata.annotations = { 'consul.hashicorp.com/service-tags': tag };
      metadata.resourceVersion = tag;
      send();
    },
  };
}
