/**
 * Builds dist/ when npm packs the project or installs it from git. Plain JavaScript, because it may run before npm
 * has installed the Node version that runs TypeScript.
 */

import { execSync } from 'node:child_process';
import { existsSync } from 'node:fs';

const PROGRAM = 'dist/node/main.js';

const isPacking = process.env.npm_lifecycle_event === 'prepack';
const wasBuilt = existsSync(PROGRAM);

// npm also runs `prepare` for each `npx proconsul` in a checkout, which must not replace a running agent's files.
if (isPacking || !wasBuilt) {
  if (existsSync('node_modules/tsup')) {
    npm('run --silent build');
  } else if (isPacking || !existsSync('node_modules')) {
    // The flags override settings inherited from the calling npm.
    npm('ci --include=dev --global=false --dry-run=false --prefix=. --no-audit --no-fund');
    // `npm ci` has run this script too, which builds only if there is no earlier build.
    if (wasBuilt || !existsSync(PROGRAM)) npm('run --silent build');
  } else {
    process.stderr.write(
      'Proconsul was not built, because its development dependencies are not installed.\n',
    );
  }
}

/** @param {string} command */
function npm(command) {
  // Scripts read the tarball's name from the standard output of `npm pack`.
  execSync(`npm ${command}`, { stdio: ['ignore', process.stderr, process.stderr] });
}
