/** The rules that a definition from a file, form or container label must meet before it is registered. */

import { ANY_KEY } from '../catalog/meta-keys.ts';
import { instanceMetaProblem } from '../catalog/metadata.ts';
import { portsProblem } from '../catalog/service-ports.ts';
import { weightsProblem } from '../catalog/weights.ts';
import { checksOf, type ServiceDefinition } from '../model/definitions.ts';
import { idOf } from './canonical-definition.ts';
import { RULES } from './mistakes.ts';
import { isAnyAddress } from './service-fields.ts';

/** Whether the cluster admits extended Meta keys is a separate question. */
export function definitionProblem(definition: ServiceDefinition): string | undefined {
  const { Name, Address = '', Meta = {}, Weights } = definition;
  if (Name === '') return 'a name is required';
  if (['.', '..'].includes(idOf(definition))) return 'an ID cannot be "." or ".."';
  if (idOf(definition).toLowerCase() === 'consul') return 'the ID "consul" is reserved for the servers';
  if (isAnyAddress(Address)) return `${Address} is not a valid service address`;
  const portProblem = RULES.port(definition);
  if (portProblem !== undefined) return portProblem;
  if (
    checksOf(definition).some(
      (check) => !(check.Interval || check.TTL || check.AliasNode || check.AliasService),
    )
  )
    return 'a check needs an interval or a TTL';
  return portsProblem(definition) ?? weightsProblem(Weights) ?? instanceMetaProblem(Meta, ANY_KEY);
}
