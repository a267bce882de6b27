/** `services`: registrations with the local agent. */

import { withErrorPrefix } from '../../../shared/errors.ts';
import type { ServiceAddress } from '../../../shared/model/catalog.ts';
import { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { pickSchemaFields } from '../../../shared/model/schema.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { agentWriter, NODE_FLAG } from '../agent-writes.ts';
import { clientCommand } from '../client-command.ts';
import { type Call, type CommandGroup, int, list, pairs, text } from '../command.ts';
import { NO_MESH } from './mesh.ts';
import type { Registration } from './service-files.ts';
import { update } from './services-update.ts';

const REGISTER_FLAGS = {
  address: text("Address of the service. Default: the node's address."),
  id: text('Instance ID, unique on this agent. Default: the service name.'),
  kind: text('The kind of the service, such as "connect-proxy".'),
  meta: pairs('Attach key=value metadata. Repeatable.'),
  name: text('Service name that clients look up.'),
  ...NODE_FLAG,
  port: int('Port on which the instance listens.'),
  socket: text('Unix socket on which the instance listens, instead of a port.'),
  tag: list('Attach a tag. Repeatable.'),
  'tagged-address': pairs('Additional address, written as name=address:port. Repeatable.'),
};

const register = clientCommand({
  synopsis: 'Adds services to the agent',
  usage: `Usage: proconsul services register [options] [FILE...]

  Adds services to the agent, from flags or from HCL or JSON definition files.
  They stay registered after the command exits; remove them with "proconsul
  services deregister". A JSON file may also be a request body of the HTTP API.

      $ proconsul services register web.json
      $ proconsul services register -name=web -port=80`,
  flags: REGISTER_FLAGS,
  async run({ args, client, flags, io, isGiven }) {
    const hasFiles = args.length > 0;
    if (!hasFiles && !isGiven('name'))
      throw new Error('Service registration requires at least one argument or flags.');
    if (hasFiles && (flags.id !== '' || flags.name !== ''))
      throw new Error('Service registration requires arguments or -id, not both.');
    const services = hasFiles
      ? await withErrorPrefix('Error', servicesFromFiles(args))
      : [registrationOf(serviceOf(flags))];
    const write = await agentWriter(client, flags.node, io);
    for (const service of services) {
      const registered = write('/v1/agent/service/register', {}, service.json);
      await withErrorPrefix(`Error registering service ${JSON.stringify(service.name)}`, registered);
      io.out(printableLine(`Registered service: ${service.name}`));
    }
    return 0;
  },
});

const deregister = clientCommand({
  synopsis: 'Removes services from the agent',
  usage: `Usage: proconsul services deregister [options] [FILE...]

  Removes services from the agent. Pass their definition files or -id.

      $ proconsul services deregister web.json
      $ proconsul services deregister -id=web`,
  flags: { id: text('Remove the instance with this ID.'), ...NODE_FLAG },
  async run({ args, client, flags: { id, node }, io }) {
    if (args.length > 0 && id !== '')
      throw new Error('Service deregistration requires arguments or -id, not both.');
    if (args.length === 0 && id === '')
      throw new Error('Service deregistration requires at least one argument or -id.');
    const services = await withErrorPrefix('Error', servicesFromFiles(args));
    const write = await agentWriter(client, node, io);
    for (const each of id === '' ? services.map((service) => service.id) : [id]) {
      const removed = write(`/v1/agent/service/deregister/${encodeURIComponent(each)}`);
      await withErrorPrefix(`Error deregistering service ${JSON.stringify(each)}`, removed);
      io.out(printableLine(`Deregistered service: ${each}`));
    }
    return 0;
  },
});

const exportService = clientCommand({
  synopsis: 'Unsupported: sharing services with peers',
  usage: `Usage: proconsul services export [options]\n\n  ${NO_MESH}`,
  flags: {
    'consumer-partitions': text('Unsupported Consul Enterprise feature.'),
    'consumer-peers': text('Peers that the service would be exported to.'),
    name: text('Name of the service.'),
  },
  run() {
    throw new Error(NO_MESH);
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Registers and deregisters services',
  usage: `Usage: proconsul services <subcommand> [options] [args]

  Changes the services of one agent. To list the services of the whole
  datacenter, run "proconsul catalog services".`,
  commands: {
    deregister,
    export: exportService,
    reclaim: async () => ({ command: (await import('./services-reclaim.ts')).reclaim }),
    register,
    update,
  },
};

async function servicesFromFiles(paths: readonly string[]): Promise<Registration[]> {
  if (paths.length === 0) return [];
  // The reader takes longer to load than a registration from flags takes to run.
  const { readServiceFiles } = await import('./service-files.ts');
  return readServiceFiles(paths, registrationOf);
}

function registrationOf(service: ServiceDefinition): Registration {
  return { id: service.ID ?? service.Name, name: service.Name, json: JSON.stringify(service) };
}

function serviceOf(flags: Call<typeof REGISTER_FLAGS>['flags']): ServiceDefinition {
  const { address, id, kind, meta, name, port, socket, tag, 'tagged-address': tagged } = flags;
  const given = {
    Kind: kind,
    ID: id,
    Name: name,
    Tags: [...tag],
    Address: address,
    TaggedAddresses: Object.fromEntries(
      Object.entries(tagged).map(([each, text]) => [each, addressOf(text)]),
    ),
    Meta: meta,
    Port: port,
    SocketPath: socket,
  };
  return pickSchemaFields<ServiceDefinition>(ServiceDefinition, given);
}

/** `host`, `host:port`, `[v6]:port` or a bare IPv6 address. @throws Error */
function addressOf(text: string): ServiceAddress {
  const fail = (problem: string) => new Error(`Invalid Tagged Address: ${JSON.stringify(text)} ${problem}`);
  if (text.split(':').length > 2 && !text.startsWith('[')) return { Address: text, Port: 0 };
  const match = /^(?:\[(?<v6>[^\]]*)\]|(?<host>[^:]*))(?::(?<port>\d+))?$/.exec(text);
  if (match === null) throw fail('is not address:port');
  const { v6, host = '', port = '0' } = match.groups ?? {};
  const Address = v6 ?? host;
  if (Address === '') throw fail('has no address');
  if (Number(port) > 65_535) throw fail('has an invalid port');
  return { Address, Port: Number(port) };
}
