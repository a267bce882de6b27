/** Parses a benchmark's options, and reports mistakes without a stack trace. */

import { type ParseArgsOptionsConfig, parseArgs } from 'node:util';
import { messageOf } from '../../shared/errors.ts';

const NUMBER = /^\d*\.?\d+$/;
const NUMBER_LIST = /^\d+(,\d+)*$/;

/** An option whose default is a number, or a list of numbers, accepts only that. */
export function parseFlags<const Options extends ParseArgsOptionsConfig>(options: Options) {
  try {
    const { values } = parseArgs({ options });
    for (const [name, given] of Object.entries(values)) {
      const example = String([options[name]?.default].flat()[0]);
      const format = [NUMBER, NUMBER_LIST].find((each) => each.test(example));
      if (format !== undefined && ![given].flat().every((each) => format.test(String(each))))
        exitWithUsageError(`--${name} must be numeric and not negative, such as ${example}`);
    }
    return values;
  } catch (error) {
    return exitWithUsageError(messageOf(error));
  }
}

export function exitWithUsageError(message: string): never {
  console.error(`${message}\nUse --help to list the options.`);
  process.exit(1);
}
