/** The configuration of the `oidc` auth method, with Consul Enterprise's fields and error messages. */

import { refused } from '../../../shared/errors.ts';
import { bool, listOf, orNull, type Static, struct, text } from '../../../shared/model/schema.ts';
import { claimSettingsProblem, JwtConfig } from './jwt.ts';
import { readConfig } from './validator.ts';

const OidcConfig = struct('', {
  ...JwtConfig.fields,
  OIDCClientID: text(),
  OIDCClientSecret: text(),
  OIDCClientUsePKCE: orNull(bool('Null means true.')),
  OIDCScopes: listOf(text(), 'Requested in addition to `openid`.'),
  OIDCACRValues: listOf(text()),
  AllowedRedirectURIs: listOf(text()),
  VerboseOIDCLogging: bool('Logs the claims of each login at the debug level.'),
});
export type OidcConfig = Static<typeof OidcConfig>;

const REQUIRED = ['OIDCDiscoveryURL', 'OIDCClientID', 'OIDCClientSecret', 'AllowedRedirectURIs'] as const;
const JWT_ONLY = [
  'JWKSURL',
  'JWKSCACert',
  'JWTValidationPubKeys',
  'BoundIssuer',
  'ExpirationLeeway',
  'NotBeforeLeeway',
  'ClockSkewLeeway',
] as const;
const UNSUPPORTED = ['OIDCClientAssertion', 'OIDCLogoutURL'];

/** @throws ConsulError 500 if the configuration is invalid */
export function readOidcConfig(given: Readonly<Record<string, unknown>>): OidcConfig {
  const invalid = (problem: string) => refused(`Invalid Auth Method: ${problem}`);
  const unsupported = UNSUPPORTED.find((name) => given[name]);
  if (unsupported !== undefined) throw invalid(`'${unsupported}' is not supported`);
  const supported = Object.entries(given).filter(([name]) => !UNSUPPORTED.includes(name));
  const config = readConfig(OidcConfig, Object.fromEntries(supported));
  const problem = configProblem(config);
  if (problem !== undefined) throw invalid(problem);
  return config;
}

function configProblem(config: OidcConfig): string | undefined {
  const isSet = (name: keyof OidcConfig) => [config[name]].flat().some(Boolean);
  const missing = REQUIRED.find((name) => !isSet(name));
  if (missing !== undefined) return `'${missing}' must be set for type "oidc"`;
  const foreign = JWT_ONLY.find(isSet);
  if (foreign !== undefined) return `'${foreign}' must not be set for type "oidc"`;
  if (config.OIDCClientSecret === '<hidden>')
    return "'OIDCClientSecret' is redacted: read the auth method with a token that has acl:write";
  const bad = config.AllowedRedirectURIs.filter((uri) => !URL.canParse(uri));
  if (bad.length > 0) return `Invalid AllowedRedirectURIs provided: [${bad.join(' ')}]`;
  return claimSettingsProblem(config);
}

const LOOPBACK_PORT = /^(https?:\/\/(?:localhost|127\.0\.0\.1|\[::1\])):\d{1,5}(?=\/|$)/;

/** URIs must match exactly, except for the port of a loopback address (RFC 8252 §7.3). */
export function isAllowedRedirect({ AllowedRedirectURIs }: OidcConfig, uri: string): boolean {
  const withoutPort = (text: string) => text.replace(LOOPBACK_PORT, '$1');
  return AllowedRedirectURIs.map(withoutPort).includes(withoutPort(uri));
}
