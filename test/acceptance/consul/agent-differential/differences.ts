/** The differences from Consul that docs/reference/compatibility.md lists, and those between Consul 1.8 and 1.16. */

export interface Differences {
  readonly ignoredFields: readonly string[];
  /** Consul gets a script check with the same result instead. */
  readonly missingTypes: readonly string[];
  /** Error texts that count as equal. */
  readonly unknownId?: RegExp;
}

/** OS service checks need Windows. */
export const CONSUL_1_16: Differences = {
  ignoredFields: ['Node', 'CreateIndex', 'ModifyIndex', 'ContentHash'],
  missingTypes: ['os_service'],
};

export const CONSUL_1_8: Differences = {
  ignoredFields: [
    ...CONSUL_1_16.ignoredFields,
    'Datacenter',
    'Interval',
    'Timeout',
    'ExposedPort',
    'Definition',
  ],
  missingTypes: [...CONSUL_1_16.missingTypes, 'udp', 'h2ping'],
  unknownId: /unknown (check|service)|does not exist|No service registered|not have associated TTL/i,
};

/** A probe's ID is `SERVICE-TYPE-NUMBER-probe`. */
export function missingTypeOf({ missingTypes }: Differences, checkId: unknown): string | undefined {
  return missingTypes.find((type) => String(checkId).includes(`-${type}-`));
}

export function asScript({
  UDP: _udp,
  H2PING: _h2ping,
  H2PingUseTLS: _tls,
  OSService: _unit,
  ...check
}: Record<string, unknown>): object {
  return { ...check, Args: ['sh', '-c', check.Notes === 'passing' ? 'exit 0' : 'exit 2'] };
}
