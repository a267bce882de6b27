/** The `process_*` metrics that Prometheus client libraries export. */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { descriptorUse } from '../../../shared/node/descriptor-use.ts';

/** Name, type, description and source. A source that throws, or gives NaN, is left out. */
export const PROCESS_METRICS = [
  ['process_cpu_seconds_total', 'counter', 'User and system CPU time.', cpuSeconds],
  [
    'process_start_time_seconds',
    'gauge',
    'Start time since the Unix epoch.',
    () => performance.timeOrigin / 1000,
  ],
  ['process_resident_memory_bytes', 'gauge', 'Resident memory.', () => process.memoryUsage.rss()],
  [
    'process_virtual_memory_bytes',
    'gauge',
    'Virtual memory (Linux).',
    () => 1024 * procField('status', 'VmSize:'),
  ],
  [
    'process_virtual_memory_max_bytes',
    'gauge',
    'Limit on virtual memory, if there is one (Linux).',
    () => procField('limits', 'Max address space'),
  ],
  ['process_open_fds', 'gauge', 'Open file descriptors (Linux).', openFiles],
  [
    'process_max_fds',
    'gauge',
    'Limit on open file descriptors (Linux).',
    () => descriptorUse()?.limit ?? procField('limits', 'Max open files'),
  ],
] as const;

export function processMetricsText(): string {
  const families = PROCESS_METRICS.map(([name, type, help, read]) => {
    try {
      const value = read();
      return Number.isNaN(value) ? '' : `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${name} ${value}\n`;
    } catch {
      // This system has no /proc.
      return '';
    }
  });
  return families.join('');
}

function cpuSeconds(): number {
  const { system, user } = process.cpuUsage();
  return (system + user) / 1e6;
}

/** Since Linux 6.2 the directory's size is the count, which saves listing every connection. Listing needs a descriptor. */
function openFiles(): number {
  return statSync('/proc/self/fd').size || (descriptorUse()?.open ?? readdirSync('/proc/self/fd').length);
}

function procField(file: string, label: string): number {
  return Number.parseInt(readFileSync(`/proc/self/${file}`, 'utf8').split(label)[1] ?? '', 10);
}
