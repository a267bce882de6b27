/** A change to some fields of a service instance. */

import {
  bool,
  int,
  listOf,
  mapOf,
  optional,
  orNull,
  type Schema,
  type Static,
  struct,
  text,
} from './schema.ts';

const resettable = <T, I>(schema: Schema<T, I>) => optional(orNull(schema));

export const ServicePatch = struct(
  'A JSON merge patch (RFC 7396): an absent field stays, and null resets it.',
  {
    Tags: resettable(listOf(text(), 'Replaces all tags.')),
    Meta: resettable(mapOf(orNull(text()), 'Sets these keys, and removes those that are null.')),
    Address: resettable(text("The instance's IP address or host name. Its checks move with it.")),
    Port: resettable(int("The instance's port, or the default one of its `Ports`.")),
    Weights: resettable(
      struct('Weights in DNS SRV answers.', {
        Passing: resettable(int('The weight while all checks pass.')),
        Warning: resettable(int('The weight while a check is in the warning state.')),
      }),
    ),
  },
  { name: 'ServicePatch' },
);
export type ServicePatch = Static<typeof ServicePatch>;

export const ServiceUpdate = struct('Applies the patch, then removes tags, then adds the missing ones.', {
  id: text(),
  patch: ServicePatch,
  removeTags: listOf(text()),
  addTags: listOf(text()),
  movesChecks: optional(bool('Network checks follow the address and port. Old log entries may lack it.')),
});
export type ServiceUpdate = Static<typeof ServiceUpdate>;
