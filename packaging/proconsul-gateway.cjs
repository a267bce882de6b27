#!/usr/bin/env node
/** The npm package's `proconsul-gateway`. A separate file, because Windows and pnpm shims hide the command's name. */

process.argv.splice(2, 0, 'gateway');
require('./proconsul.cjs');
