import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir, totalmem } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { memoryLimit } from './memory-limit.ts';

const V1_UNLIMITED = '9223372036854771712';

test.each([
  ['no cgroups', '', {}, totalmem()],
  ['no limit', '0::/a', { 'a/memory.max': 'max', 'a/memory.high': 'max' }, totalmem()],
  [
    "a parent slice's limit",
    '0::/db.slice/proconsul.service',
    { 'db.slice/memory.max': 5000, 'db.slice/proconsul.service/memory.max': 9000 },
    5000,
  ],
  ['the throttling limit', '0::/a', { 'a/memory.max': 9000, 'a/memory.high': 7000 }, 7000],
  ['a cgroup namespace', '0::/', { 'memory.max': 6000 }, 6000],
  [
    'a v1 parent, and no reservation',
    '5:cpu,cpuacct:/b\n4:memory:/a/b\n0::/',
    {
      'memory/a/memory.limit_in_bytes': 8000,
      'memory/a/b/memory.limit_in_bytes': V1_UNLIMITED,
      'memory/a/b/memory.soft_limit_in_bytes': 1000,
    },
    8000,
  ],
  ['a v1 container', '4:memory:/docker/abc', { 'memory/memory.limit_in_bytes': 4000 }, 4000],
  [
    'a v1 parent that is hidden from the container',
    '4:memory:/ecs/task/abc',
    {
      'memory/memory.limit_in_bytes': V1_UNLIMITED,
      'memory/memory.stat': 'rss 10\nhierarchical_memory_limit 3000\nhierarchical_memsw_limit 6000',
    },
    3000,
  ],
  [
    'no v1 limit',
    '4:memory:/',
    { 'memory/memory.stat': `hierarchical_memory_limit ${V1_UNLIMITED}` },
    totalmem(),
  ],
])('finds %s', (_, membership, limits, expected) => {
  const root = mkdtempSync(join(tmpdir(), 'proconsul-cgroup-'));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const write = (path, content) => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), `${content}\n`);
  };
  if (membership !== '') write('proc/self/cgroup', membership);
  for (const [path, limit] of Object.entries(limits)) write(`sys/fs/cgroup/${path}`, limit);
  expect(memoryLimit(root)).toBe(expected);
});
