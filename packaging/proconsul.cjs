#!/usr/bin/env node
/**
 * Entry point of the npm package and the single executable. Runs the gateway when the first argument is `gateway` or the
 * program is named `proconsul-gateway`, and the CLI otherwise. Uses old syntax so that any Node reaches the version check.
 */

const { basename, join, resolve } = require('node:path');

const [major, minor] = process.versions.node.split('.').map(Number);
if (major < 22 || (major === 22 && minor < 19)) {
  process.stderr.write(`Proconsul needs Node.js 22.19 or newer, and this is ${process.version}.\n`);
  process.exit(1);
}

const [, calledAs, word] = process.argv;
if (word === 'gateway' || basename(calledAs) === 'proconsul-gateway') {
  const isSingle = require('node:sea').isSea();
  // The gateway forks its worker processes with argv[1].
  const program = isSingle ? 'gateway' : join(__dirname, '../dist/gateway/server.js');
  process.argv.splice(1, word === 'gateway' ? 2 : 1, program);
  if (isSingle) process.execArgv = [];
  void import('../dist/gateway/server.js');
} else {
  // Commands write this path into files, so it must be absolute.
  if (calledAs.includes('/')) process.argv[1] = resolve(calledAs);
  void import('../dist/node/main.js');
}
