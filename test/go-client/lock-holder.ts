/** `lock-holder.ts ADDRESS lock|elect KEY`: acquires the key, prints its session, and holds it until stdin closes. */

import { once } from 'node:events';
import { createClient } from 'proconsul/client';

const [address = '', mode, key = ''] = process.argv.slice(2);
const client = createClient({ address });

async function hold({ session }: { readonly session: string }): Promise<void> {
  process.stdout.write(`${session}\n`);
  await once(process.stdin.resume(), 'end');
}

if (mode === 'lock') {
  await using lock = await client.lock(key);
  await hold(lock);
} else {
  for await (const term of client.elect(key)) {
    await hold(term);
    break;
  }
}
