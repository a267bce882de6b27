// Takes the command line `EXECUTABLE agent …` and starts that agent behind a gateway, which gets the configured HTTP port.

import { spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { freePorts } from '../shared/testing/ports.ts';

interface AgentConfig {
  readonly ports: { readonly http: number };
  readonly acl?: { readonly tokens?: { readonly initial_management?: string } };
}

const [executable = '', ...args] = process.argv.slice(2);
const file = args.find((arg) => arg.startsWith('-config-file='))?.slice('-config-file='.length) ?? '';
const config: AgentConfig = JSON.parse(readFileSync(file, 'utf8'));
const [agentPort] = await freePorts(1);
const children = [
  [...args, `-http-port=${agentPort}`],
  [
    'gateway',
    `-nodes=http://127.0.0.1:${agentPort}`,
    `-listen=127.0.0.1:${config.ports.http}`,
    `-token=${config.acl?.tokens?.initial_management ?? ''}`,
    '-processes=1',
    '-drain=0s',
  ],
].map((command) => spawn(executable, command, { stdio: 'inherit' }));

const [agent, gateway] = children;
process.on('SIGINT', () => agent?.kill('SIGINT'));
agent?.on('exit', () => gateway?.kill());
gateway?.on('exit', () => agent?.kill());
