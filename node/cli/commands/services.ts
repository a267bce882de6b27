/** `services`: registrations with the local agent. */

import type { ServiceAddress } from '../../../shared/model/catalog.ts';
import { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { fromTree } from '../../../shared/model/read-tree.ts';
import { pickSchemaFields } from '../../../shared/model/schema.ts';
import { readConfigPath } from '../../config/load.ts';
import { SETTINGS } from '../../config/settings.ts';
import { clientCommand } from '../client-command.ts';
import { type Call, type CommandGroup, int, list, pairs, text, withErrorPrefix } from '../command.ts';
import { NO_MESH } from './mesh.ts';

const REGISTER_FLAGS = {
  address: text("Address of the service. Default: the node's address."),
  id: text('ID of the service to register. Default: its name.'),
  kind: text('The kind of the service, such as "connect-proxy".'),
  meta: pairs('Metadata to set on the service, formatted as key=value. Can be specified multiple times.'),
  name: text('Name of the service to register.'),
  port: int('Port of the service to register.'),
  socket: text('Path to the Unix domain socket to register instead of a port.'),
  tag: list('Tag to add to the service. Can be specified multiple times.'),
  'tagged-address': pairs(
    'Tagged address to set, formatted as name=address:port. Can be specified multiple times.',
  ),
};

const register = clientCommand({
  synopsis: 'Register services with the local agent',
  usage: `Usage: proconsul services register [options] [FILE...]

  Register one or more services using the local agent API. Services can be
  registered from standard Consul agent definition files (HCL or JSON), or
  using flags. The service is registered and the command returns. The caller
  must remember to call "proconsul services deregister" or a similar API to
  deregister the service when complete.

      $ proconsul services register web.json
      $ proconsul services register -name=web -port=80`,
  flags: REGISTER_FLAGS,
  async run({ args, client, flags, io, isGiven }) {
    const hasFiles = args.length > 0;
    if (!hasFiles && !isGiven('name'))
      throw new Error('Service registration requires at least one argument or flags.');
    if (hasFiles && (flags.id !== '' || flags.name !== ''))
      throw new Error('Service registration requires arguments or -id, not both.');
    const services = hasFiles ? await withErrorPrefix('Error', servicesFromFiles(args)) : [serviceOf(flags)];
    for (const service of services) {
      const registered = client.write('PUT', '/v1/agent/service/register', {}, service);
      await withErrorPrefix(`Error registering service ${JSON.stringify(service.Name)}`, registered);
      io.out(`Registered service: ${service.Name}\n`);
    }
    return 0;
  },
});

const deregister = clientCommand({
  synopsis: 'Deregister services with the local agent',
  usage: `Usage: proconsul services deregister [options] [FILE...]

  Deregister one or more services that were previously registered with the
  local agent, by the same files that they were registered from, or by ID.

      $ proconsul services deregister web.json
      $ proconsul services deregister -id=web`,
  flags: { id: text('ID of the service to deregister.') },
  // The wording is Consul's: it names no service.
  failure: 'Error deregistering service ""',
  async run({ args, client, flags: { id }, io }) {
    if (args.length > 0 && id !== '')
      throw new Error('Service deregistration requires arguments or -id, not both.');
    if (args.length === 0 && id === '')
      throw new Error('Service deregistration requires at least one argument or -id.');
    const services = await withErrorPrefix('Error', servicesFromFiles(args));
    for (const each of id === '' ? services.map((service) => service.ID ?? service.Name) : [id]) {
      await client.write('PUT', `/v1/agent/service/deregister/${encodeURIComponent(each)}`);
      io.out(`Deregistered service: ${each}\n`);
    }
    return 0;
  },
});

const exportService = clientCommand({
  synopsis: 'Export a service from one peer or admin partition to another',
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
  synopsis: 'Interact with services',
  usage: `Usage: proconsul services <subcommand> [options] [args]

  This command has subcommands for interacting with services. The subcommands
  default to working with services registered with the local agent. Please
  see the "proconsul catalog" command for interacting with the entire catalog.`,
  commands: { deregister, export: exportService, register },
};

/**
 * Every service of the files, in order. Other keys of the files are ignored.
 * @throws ConfigError, ShapeError
 */
async function servicesFromFiles(paths: readonly string[]): Promise<ServiceDefinition[]> {
  const sources = paths.flatMap((path) => readConfigPath(path, undefined, []));
  return sources.flatMap(({ tree }) => fromTree(SETTINGS.fields.services, tree.services));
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
