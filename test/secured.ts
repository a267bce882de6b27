/**
 * Runs a benchmark against secured agents: `node test/secured.ts node bench/load.ts`, after a build.
 * Load generators send no token, so these agents, unlike those of the e2e suite, have a default token. A gateway
 * does not lend it, so they also allow by default.
 */

import { spawnSync } from 'node:child_process';
import { secureAgents, TOKENS } from './secured-config.ts';

const [command = '', ...args] = process.argv.slice(2);
using _files = secureAgents({ default: TOKENS.management, replication: TOKENS.management }, 'allow');
process.exitCode = spawnSync(command, args, { stdio: 'inherit' }).status ?? 1;
