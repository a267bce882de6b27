// Responds with its host name, and keeps serving after SIGTERM until load balancers have dropped it.
import { createServer } from 'node:http';
import { hostname } from 'node:os';

const drainMs = Number(process.env.DRAIN_SECONDS ?? 5) * 1000;
let requests = 0;

const server = createServer((request, response) => {
  response.setHeader('Content-Type', 'text/plain');
  response.end(request.url === '/metrics' ? `web_requests_total ${requests}\n` : `${hostname()}\n`);
  requests++;
}).listen(8080);

process.once('SIGTERM', () => setTimeout(() => server.close(), drainMs));
