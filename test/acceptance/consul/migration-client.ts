/**
 * The applications on one machine of migration.test.ts: a service, lookups of all services, and a contender for a
 * lock. Files in the shared folder control the contender, and its findings go to standard output.
 */

import { Resolver } from 'node:dns/promises';
import { existsSync, mkdirSync, rmdirSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { pause, realEnv } from '../../../shared/env.ts';
import { requestText } from '../../../shared/testing/request.ts';

const [name = '', folder = '', token = '', ...services] = process.argv.slice(2);
const isSet = (flag: string) => existsSync(join(folder, `${name}.${flag}`));
const say = (line: string) => process.stdout.write(`${line}\n`);
const rest = () => pause(realEnv.clock, 250);
const dns = new Resolver({ timeout: 10_000 });
dns.setServers(['127.0.0.1:8600']);

const call = async (path: string, body?: string) =>
  JSON.parse(await requestText(`http://127.0.0.1:8500/v1/${path}`, { token, body }));

const LOOKUPS = {
  http: (service: string) => call(`health/service/${service}?passing`),
  query: async (service: string) => (await call(`query/find-${service}/execute`)).Nodes,
  dns: (service: string) => dns.resolve4(`${service}.service.consul`),
};

async function look(): Promise<never> {
  for (;;) {
    let isComplete = true;
    for (const [how, lookUp] of Object.entries(LOOKUPS)) {
      await rest();
      isComplete &&= isSet('look');
      for (const service of isSet('look') ? services : []) {
        const problem = await lookUp(service).then((found) => (found.length > 0 ? '' : 'empty'), String);
        if (problem !== '' && isSet('look')) say(`lost ${service} ${how} ${problem}`);
      }
    }
    if (isComplete) say('looked');
  }
}

/** Creating a directory fails if the other holder has created it. */
async function work(count: number): Promise<void> {
  try {
    mkdirSync(join(folder, 'holder'));
  } catch {
    say('lost exclusion');
    return;
  }
  try {
    if (await call(`kv/app/written/${name}-${count}`, '')) say(`wrote app/written/${name}-${count}`);
    for (await rest(); isSet('hold'); await rest()) say('holding');
  } finally {
    rmdirSync(join(folder, 'holder'));
  }
}

async function contend(): Promise<never> {
  let session = '';
  for (let count = 0; ; count++, await rest()) {
    try {
      if (!isSet('contend')) {
        if (session !== '') await call(`session/destroy/${session}`, '');
        session = '';
        continue;
      }
      // Without checks, a slow machine cannot lose the lock.
      session ||= (await call('session/create', '{"Checks":[],"NodeChecks":[]}')).ID;
      if (await call(`kv/app/lock?acquire=${session}`, name)) {
        await work(count);
        await call(`kv/app/lock?release=${session}`, name);
      } else say('denied');
    } catch (error) {
      say(`refused ${error}`);
    }
  }
}

createServer((_, response) => response.end()).listen(8080);
await Promise.all([look(), contend()]);
