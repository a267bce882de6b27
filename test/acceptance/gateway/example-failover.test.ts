/** The services and the caller of docs/examples, on the oldest supported Node and with the packed package. */

import { cpSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, test } from 'vitest';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { hasTool } from '../../e2e/tools.ts';
import { installPackage } from '../gateway-runtimes.ts';
import { expectExampleFailover } from './example-failover.ts';

const ROOT = join(import.meta.dirname, '../../..');
const NODE_22 = join(ROOT, '.cache/conda/node22/bin/node');

const project = temporaryFolder();
afterAll(() => project.remove());

test.runIf(hasTool(`"${NODE_22}"`))(
  'the example caller has no failed GET while a replica and the leader are killed',
  async () => {
    installPackage(project.path);
    cpSync(join(ROOT, 'docs/examples'), project.path, { recursive: true });
    await expectExampleFailover(project.path, NODE_22);
  },
);
