/** `keygen`: a fresh key for gossip encryption. */

import { randomBytes } from 'node:crypto';
import { command as defineCommand } from '../command.ts';

export const command = defineCommand({
  synopsis: 'Prints a random gossip key',
  usage: 'Usage: proconsul keygen\n\n  Prints a random key for the "encrypt" setting or "keyring -install".',
  run: () => `${randomBytes(32).toString('base64')}\n`,
});
