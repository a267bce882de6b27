/** `monitor`: the agent's log lines as they are written. */

import { clientCommand } from '../client-command.ts';
import { bool, text, withErrorPrefix } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Stream logs from a Consul agent',
  usage: `Usage: proconsul monitor [options]

  Shows recent log messages of a Consul agent, and attaches to the agent,
  outputting log messages as they occur in real time. The monitor lets you
  listen for log levels that may be filtered out of the agent's own log: an
  agent may only be logging at INFO level, but with the monitor you can see
  the DEBUG level logs.`,
  isLocal: true,
  flags: {
    'log-level': text('Log level of the agent: trace, debug, info, warn or err. Default INFO.', 'INFO'),
    'log-json': bool('Output logs in JSON format.'),
  },
  async run({ client, flags: { 'log-json': isJson, 'log-level': loglevel }, io }) {
    const query = { loglevel, logjson: isJson && 'true' };
    const options = { signal: io.interrupted };
    const opened = client.open({ method: 'GET', path: '/v1/agent/monitor', query, options });
    const log = await withErrorPrefix(`Error starting ${isJson ? 'JSON ' : ''}monitor`, opened).catch(
      (error) => {
        if (io.interrupted.aborted) return [];
        throw error;
      },
    );
    try {
      for await (const chunk of log) io.out(chunk);
    } catch {
      // The stream breaks when the agent dies or the user interrupts. Both cases are handled below.
    }
    if (io.interrupted.aborted) return 0;
    throw new Error(
      '\nRemote side ended the monitor! This usually means that the\nremote side has exited or crashed.',
    );
  },
});
