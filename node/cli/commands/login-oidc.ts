/** `login -type=oidc`: sends the person to the identity provider and receives the redirect on a local port. */

import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { until } from '../../../shared/env.ts';
import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import type { AclToken } from '../../../shared/model/acl.ts';
import { ignoreAcceptErrors } from '../../../shared/node/bind-tcp.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printable } from '../../cli-runtime/table.ts';

const CALLBACK_PATH = '/oidc/callback';
/** As long as the servers accept the state. */
const WAIT_MS = 600_000;

interface Redirect {
  readonly query: URLSearchParams;
  readonly response: ServerResponse;
}

/** @param address `HOST:PORT`; port 0 selects a free one */
export async function oidcLogin(
  client: ApiClient,
  io: CliIo,
  { AuthMethod, Meta }: { readonly AuthMethod: string; readonly Meta: Readonly<Record<string, string>> },
  address: string,
): Promise<AclToken> {
  const [, host, port] = /^(.+):(\d{1,5})$/.exec(address) ?? [];
  if (host === undefined) throw new Error("'-oidc-callback-listen-addr' must be HOST:PORT");
  const server = createServer().listen(Number(port), host.replace(/^\[|\]$/g, ''));
  ignoreAcceptErrors(server);
  try {
    await withErrorPrefix("cannot listen on '-oidc-callback-listen-addr'", once(server, 'listening'));
    const RedirectURI = `http://${host}:${(server.address() as AddressInfo).port}${CALLBACK_PATH}`;
    const login = { AuthMethod, ClientNonce: randomUUID() };
    const begin = { ...login, RedirectURI, Meta };
    const { AuthURL } = await client.write<{ AuthURL: string }>('POST', '/v1/acl/oidc/auth-url', {}, begin);
    const url = new URL(AuthURL);
    const State = url.searchParams.get('state') ?? '';
    const redirected = redirectWith(State, server, io);
    io.out(`Complete the login via your OIDC provider. Launching browser to:\n\n    ${url.href}\n\n`);
    openBrowser(url, io.env);
    const { query, response } = await redirected;
    try {
      const refusal = ['error', 'error_description'].flatMap((name) => query.get(name) ?? []).join(': ');
      if (refusal !== '') throw new Error(`the identity provider responded with ${printable(refusal)}`);
      const finish = { ...login, State, Code: query.get('code') ?? '' };
      const token = await client.write<AclToken>('POST', '/v1/acl/oidc/callback', {}, finish);
      await respond(response, 200, `Signed in as ${token.User ?? AuthMethod}. You can close this window.`);
      return token;
    } catch (error) {
      await respond(response, 400, `Sign-in failed: ${messageOf(error)}`);
      throw error;
    }
  } finally {
    server.close();
    server.closeAllConnections();
  }
}

/** Other requests, such as a tab of an earlier login, are refused and do not end the wait. */
async function redirectWith(state: string, server: Server, { clock, interrupted }: CliIo): Promise<Redirect> {
  let redirect: Redirect | undefined;
  const listen = (arrived: () => void) => {
    server.on('request', (request, response) => {
      const url = URL.parse(request.url ?? '', 'http://localhost');
      if (
        redirect !== undefined ||
        url?.pathname !== CALLBACK_PATH ||
        url.searchParams.get('state') !== state
      )
        return void respond(response, 400, 'This request does not belong to the login in progress.');
      redirect = { query: url.searchParams, response };
      arrived();
    });
    return () => undefined;
  };
  await withErrorPrefix('interrupted', until(clock, WAIT_MS, listen, interrupted));
  if (redirect === undefined) throw new Error('the browser did not return within ten minutes');
  return redirect;
}

async function respond(response: ServerResponse, status: number, text: string): Promise<void> {
  if (response.closed) return;
  response.writeHead(status, { 'Content-Type': 'text/plain; charset=utf-8', 'Cache-Control': 'no-store' });
  await new Promise((closed) => response.once('close', closed).end(`${text}\n`));
}

const OPENERS: Readonly<Record<string, readonly string[]>> = {
  darwin: ['open'],
  win32: ['rundll32', 'url.dll,FileProtocolHandler'],
};

/** A failure is ignored, because the URL has been printed. */
function openBrowser({ href, protocol }: URL, { BROWSER }: CliIo['env']): void {
  if (protocol !== 'https:' && protocol !== 'http:') return;
  const [program = 'xdg-open', ...args] = BROWSER ? [BROWSER] : (OPENERS[process.platform] ?? []);
  spawn(program, [...args, href], { stdio: 'ignore', detached: true })
    .on('error', () => undefined)
    .unref();
}
