/** Hides what may be a token's secret in a path that is logged or traced. */

/** The legacy ACL endpoints take a secret. The others take an accessor ID, for which people mistake the secret. */
const SECRET_IN_PATH =
  /^(\/v1\/acl\/(?:create|update|destroy|info|clone|list|token(?!\/self(?:\?|$)))\/)([^?]+?)((?:\/clone)?(?:\?|$))/;

/** @param target a path, with or without a query */
export function maskedPath(target: string): string {
  return target.startsWith('/v1/acl/') ? target.replace(SECRET_IN_PATH, '$1<hidden>$3') : target;
}

/** Hides the same in an error's text, which may quote it. */
export function maskedError(text: string, target: string): string {
  const secret = SECRET_IN_PATH.exec(target)?.[2];
  return secret === undefined ? text : text.replaceAll(`"${secret}"`, '"<hidden>"');
}
