/** Process entry of a `TetheredProcess`. The first argument names the program, `agent` or `gateway`. */

import { rmSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { runWithCodeCache } from './code-cache.ts';

/** An agent needs time to end its script checks. */
const AGENT_GRACE_MS = 1000;

const isAgent = process.argv.splice(2, 1)[0] === 'agent';
const program = join(__dirname, isAgent ? 'node/bundle.cjs' : 'gateway/server.js');
process.argv[1] = program;
enableCompileCache();
const saveCodeCache = isAgent ? runWithCodeCache(program) : void import(pathToFileURL(program).href);

const { TETHERED_DIRECTORY: directory } = process.env;
let isOrphan = true;

// The operating system closes the pipe even if the parent gets SIGKILL.
process.stdin
  .on('data', () => {
    isOrphan = false;
  })
  .on('close', () => {
    if (isOrphan && directory) process.on('exit', () => rmSync(directory, { recursive: true, force: true }));
    saveCodeCache?.();
    setTimeout(() => process.exit(), isAgent ? AGENT_GRACE_MS : 0);
    if (!process.emit('SIGTERM', 'SIGTERM')) process.exit();
  })
  .unref();
