/** Runs the Workers build in workerd, Cloudflare's own runtime. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { GATEWAY_PROGRAM } from '../../launch/programs.ts';

const WORKER_BUNDLE = GATEWAY_PROGRAM.replace('server.js', 'worker.js');
const WORKERD = fileURLToPath(new URL('../../node_modules/.bin/workerd', import.meta.url));

type Variables = Readonly<Record<string, string>>;

export interface RunningWorker extends AsyncDisposable {
  readonly url: string;
}

/**
 * @param folder receives the bundle and the configuration
 * @param binding a module that becomes the binding `AGENTS`. The Worker's global `fetch` then reaches nothing
 */
export async function startWorker(
  folder: string,
  variables: Variables,
  binding?: string,
): Promise<RunningWorker> {
  copyFileSync(WORKER_BUNDLE, join(folder, 'worker.js'));
  writeFileSync(join(folder, 'binding.js'), binding ?? 'export default {}');
  writeFileSync(join(folder, 'config.capnp'), workerdConfig(variables, binding !== undefined));
  const workerd = spawn(WORKERD, ['serve', join(folder, 'config.capnp'), '--control-fd=3'], {
    stdio: ['ignore', 'inherit', 'inherit', 'pipe'],
  });
  const exited = once(workerd, 'exit');
  return {
    url: `http://127.0.0.1:${await listeningPort(workerd.stdio[3] as Readable)}`,
    async [Symbol.asyncDispose]() {
      workerd.kill('SIGKILL');
      await exited;
    },
  };
}

function workerdConfig(variables: Variables, hasBinding: boolean): string {
  const bindings = Object.entries(variables).map(([name, text]) => `(name = "${name}", text = "${text}")`);
  if (hasBinding) bindings.push('(name = "AGENTS", service = "binding")');
  const compatibility = 'compatibilityDate = "2026-05-01", compatibilityFlags = ["enable_request_signal"]';
  return `using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "gateway", worker = .gateway),
    (name = "binding", worker = (modules = [(name = "binding", esModule = embed "binding.js")],
      ${compatibility}, globalOutbound = "agents")),
    (name = "agents", network = (allow = ["private", "local"])),
    (name = "nowhere", network = (allow = [])),
  ],
  sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "gateway")],
);
const gateway :Workerd.Worker = (
  modules = [(name = "worker", esModule = embed "worker.js")],
  ${compatibility},
  bindings = [${bindings.join(', ')}],
  globalOutbound = "${hasBinding ? 'nowhere' : 'agents'}",
);
`;
}

/** workerd reports its ports as JSON lines on the control descriptor. */
async function listeningPort(control: Readable): Promise<number> {
  for await (const chunk of control) {
    const port = /"port":(\d+)/.exec(String(chunk))?.[1];
    if (port !== undefined) return Number(port);
  }
  throw new Error('workerd ended before it listened');
}
