/** The fuzzer from the command line: `npm run fuzz -- --help`. */

import { parseArgs } from 'node:util';
import { sendCostlyRequests } from './costly/run.ts';
import { BINARY_DECODERS } from './decoders/binary-decoders.ts';
import { findCostlyInputs } from './decoders/proportion.ts';
import { TEXT_DECODERS } from './decoders/text-decoders.ts';
import { fuzz, PROTOCOLS } from './fuzz.ts';
import { sendPatterns } from './patterns/run.ts';
import { startTarget } from './target.ts';

const HELP = `Sends random HTTP requests, RPCs, gossip messages and DNS queries to a server, a client agent and a gateway.

  npm run fuzz -- [--seed S] [--batches N] [--first B] [--only ${PROTOCOLS.join('|')}]
  npm run fuzz -- --decoders [--seed S] [--batches N]
  npm run fuzz -- --costly [--seed S] [--batches N] [--only PATTERN]
  npm run fuzz -- --patterns [--seed S] [--batches N]

With --decoders, it gives N inputs to each decoder in this process, and checks that their cost is in proportion to their size.
With --costly, it sends up to N valid requests at their limits for each operation whose name matches.
With --patterns, it sends N regular expressions as filters, events and templates, none of which may take 100 ms in one turn.
The seed is random by default. Each problem is reported with the --seed and --first values that reproduce it.
`;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1_000_000) },
    batches: { type: 'string', default: '1000' },
    first: { type: 'string', default: '0' },
    only: { type: 'string' },
    decoders: { type: 'boolean', default: false },
    costly: { type: 'boolean', default: false },
    patterns: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
});

if (values.help) console.log(HELP);
else if (values.costly) {
  console.log(`seed ${values.seed}`);
  const { problems } = await sendCostlyRequests({
    seed: Number(values.seed),
    casesPerOperation: Number(values.batches),
    only: values.only === undefined ? undefined : new RegExp(values.only),
    tell: console.log,
  });
  console.log([`${problems.length} problems`, ...problems].join('\n'));
  process.exit(problems.length === 0 ? 0 : 1);
} else if (values.patterns) {
  console.log(`seed ${values.seed}`);
  const options = { seed: Number(values.seed), count: Number(values.batches), limitMs: 100 };
  const { longestMs, outcomes, problems } = await sendPatterns({ ...options, tell: console.log });
  console.log(outcomes, `\n${problems.length} problems; the longest turn took ${longestMs} ms of CPU time`);
  process.exitCode = problems.length === 0 ? 0 : 1;
} else if (values.decoders) {
  console.log(`seed ${values.seed}`);
  for (const decoder of [...BINARY_DECODERS, ...TEXT_DECODERS]) {
    const problems = await findCostlyInputs(decoder, Number(values.seed), Number(values.batches));
    console.log(problems.length === 0 ? `${decoder.name}: in proportion` : problems.join('\n'));
    if (problems.length > 0) process.exitCode = 1;
  }
} else {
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
