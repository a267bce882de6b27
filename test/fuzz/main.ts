/** The fuzzer from the command line: `npm run fuzz -- --help`. */

import { parseArgs } from 'node:util';
import { fuzz, PROTOCOLS } from './fuzz.ts';
import { startTarget } from './target.ts';

const HELP = `Sends random HTTP requests, RPCs, gossip messages and DNS queries to a server, a client agent and a gateway.

  npm run fuzz -- [--seed S] [--batches N] [--first B] [--only ${PROTOCOLS.join('|')}]

The seed is random by default. Each problem is reported with the --seed and --first values that reproduce it.
`;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1_000_000) },
    batches: { type: 'string', default: '1000' },
    first: { type: 'string', default: '0' },
    only: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});

if (values.help) console.log(HELP);
else {
  console.log(`seed ${values.seed}`);
  const target = await startTarget();
  try {
    const problems = await fuzz(target, {
      seed: Number(values.seed),
      batches: { first: Number(values.first), count: Number(values.batches) },
      protocols: PROTOCOLS.filter((protocol) => values.only === undefined || protocol === values.only),
      tell: console.log,
    });
    console.log(`${problems.length} problems`);
    process.exitCode = problems.length === 0 ? 0 : 1;
  } finally {
    await target.stop();
  }
  // Abandoned sockets would keep the process alive.
  process.exit();
}
