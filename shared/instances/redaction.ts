/** Removes the secrets from check definitions, for read-only tokens and for output. */

import type { ServiceDefinition } from '../model/definitions.ts';
import type { InstanceDefinition } from '../model/instance-definition.ts';

/** Removes check headers, bodies, script arguments, and the credentials and query of check URLs. */
export function redacted(instance: InstanceDefinition): InstanceDefinition {
  const { Connect } = instance.Definition;
  const Definition = {
    ...withoutSecrets(instance.Definition),
    ...(Connect?.SidecarService && {
      Connect: { ...Connect, SidecarService: withoutSecrets(Connect.SidecarService) },
    }),
  };
  const IsRedacted = JSON.stringify(Definition) !== JSON.stringify(instance.Definition);
  return { ...instance, Version: 0, IsRedacted, Definition };
}

/** A check's URL, or a redirect's, without the credentials and the query, which may hold an API key. */
export function publicUrl(url: string): string {
  const isWellFormed = url.startsWith('/') || (/^https?:\/\//i.test(url) && URL.canParse(url));
  // An unescaped `/` or `?` in a password makes a URL malformed, so the password may extend to the last `@`.
  const credentials = isWellFormed ? /^([a-z]*:?\/\/)[^/?]*@/i : /^([a-z]+:\/\/)?.*@/is;
  return url.replace(credentials, '$1').replace(/\?.*/s, '');
}

function withoutSecrets<T extends Pick<ServiceDefinition, 'Checks'>>(service: T): T {
  const Checks = service.Checks?.map(({ Header: _header, Body: _body, ScriptArgs: _args, ...check }) => ({
    ...check,
    ...(check.HTTP && { HTTP: publicUrl(check.HTTP) }),
  }));
  return Checks === undefined ? service : { ...service, Checks };
}
