/** Keeps the passwords of URLs out of plans, messages and IDs. */

/** The text before a password. */
const USERS = [
  /:\/\/[^\s:/"[]{0,256}/,
  // A MySQL DSN.
  /(?<![\w.-])[\w.-]{1,256}(?=:(?!\/\/)[^\s"]{1,512}@\w+\()/,
  // A URL without a scheme, but not a mail address, SIP address or image digest.
  /(?:^|")(?!mailto:|sips?:)[\w.-]{1,256}(?=:(?!\/\/)[^\s"]{1,512}@(?!sha\d+:)[\w[])/,
];
/** An unescaped password may contain `/` or `@`, but digits before a path are a port. */
const IN_AUTHORITY = new RegExp(
  String.raw`(${USERS.map(({ source }) => source).join('|')}):(?!\d+[/?#])[^\s"]{1,512}@`,
  'g',
);
/** A space makes a URL invalid, but its password is still a secret. */
const IN_MALFORMED_URL = /(:\/\/[^:/"[@,\n]{0,256}):(?!\d+(?:[/?#]|,? ))[^/"@\n]{1,512}@/g;
const IN_QUERY = /([?&](?:password|passwd|pwd)=)[^\s&"]+/gi;

/** Replaces the password of every URL in the text with `***`. */
export function hidePasswords(text: string): string {
  return text
    .replace(IN_AUTHORITY, '$1:***@')
    .replace(IN_MALFORMED_URL, '$1:***@')
    .replace(IN_QUERY, '$1***');
}

/** Quotes user input for a message, without passwords and at a bounded length. */
export function quoted(text: string): string {
  const shown = hidePasswords(text.slice(0, 1000));
  return JSON.stringify(shown.length > 80 ? `${shown.slice(0, 80)}…` : shown);
}
