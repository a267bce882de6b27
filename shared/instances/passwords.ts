/** Keeps passwords out of plans, messages and IDs. */

/** The text before a password in a URL, and in a MySQL DSN. */
const USERS = [/:\/\/[^\s:/"[]{0,256}/, /(?<![\w.-])[\w.-]{1,256}(?=:(?!\/\/)[^\s"]{1,512}@\w+\()/];
/** The same in a URL without a scheme, but not in a mail address, SIP address or image digest. */
const BARE_USER = /(?:^|")(?!mailto:|sips?:)[\w.-]{1,256}(?=:(?!\/\/)[^\s"]{1,512}@(?!sha\d+:)[\w[])/;
const BEFORE_PORT_OR_PATH = /(?=:[^\s"]{1,512}@(?:[\w.-]{1,256}|\[[\w:.%]{1,64}\])(?::\d|\/))/;
/** An unescaped password may contain `/` or `@`, but digits before a path are a port. */
const inAuthority = (bareUser: string): RegExp =>
  new RegExp(
    String.raw`(${[...USERS.map(({ source }) => source), bareUser].join('|')}):(?!\d+[/?#])[^\s"]{1,512}@`,
    'g',
  );
const IN_AUTHORITY = inAuthority(BARE_USER.source);
const IN_EVIDENT_AUTHORITY = inAuthority(BARE_USER.source + BEFORE_PORT_OR_PATH.source);
/** A space makes a URL invalid, but its password is still a secret. */
const IN_MALFORMED_URL = /(:\/\/[^:/"[@,\n]{0,256}):(?!\d+(?:[/?#]|,? ))[^/"@\n]{1,512}@/g;
const IN_QUERY = /([?&](?:password|passwd|pwd)=)[^\s&"]+/gi;

/** Replaces the password of every URL in the text with `***`. */
export function hidePasswords(text: string): string {
  return hideIn(text, IN_AUTHORITY);
}

/** For text that need not be an address. Without a scheme, port or path, `owner:alice@example.com` is no URL. */
export function hasEvidentPassword(text: string): boolean {
  return hideIn(text, IN_EVIDENT_AUTHORITY) !== text;
}

function hideIn(text: string, authority: RegExp): string {
  return text.replace(authority, '$1:***@').replace(IN_MALFORMED_URL, '$1:***@').replace(IN_QUERY, '$1***');
}

const CREDENTIAL =
  /pass ?(w(or)?d|wort|phrase|code)|kennwort|mot de passe|contrasena|\b((db|root|admin|ssh|user)?(pass|pw)|\w*(pwd|secret|token)|psk|pin|cred(ential)?|senha|(api|access|priv(ate)?|secret|ssh|auth|license|encryption|signing) ?key|community string)s?\d*\b|(^|snmp.*|\b(read|write|only|ro|rw) )community( name| v\dc?| r[ow])?$|(团体|團體)(名称?|名稱|字|字符串|字串)?$|(社区|社群|共同体)(字符串|字串)|snmp.*(社区|社群|共同体|コミュニティ|커뮤니티|сообществ)|コミュニティ(名|文字列)|密码|密碼|口令|密钥|秘钥|私钥|令牌|凭证|пароль|パスワード|비밀번호/;
/** `Password expires` and `token_ttl` are about a credential, but hold none. */
const ABOUT_CREDENTIAL =
  /\b(ttl|expir\w+|changed?|age|date|policy|path|file|(?<!community )name|id|ref|url|type|length|required|rotat\w+|set|fail)$|(时间|日期|策略|有效期)$/;

/** Whether a column title or Meta key names a password, token or key. */
export function isCredentialName(name: string): boolean {
  const parts = name
    .slice(0, 100)
    .split(/[/(),&]/)
    .map(wordsOf);
  return parts.some((words) => CREDENTIAL.test(words) && !ABOUT_CREDENTIAL.test(words));
}

/** `private ip` for `PrivateIP`, `private_ip` and `Private IP (eth0)`. */
export function wordsOf(name: string): string {
  return name
    .slice(0, 100)
    .normalize('NFKD')
    .replace(/[\u0300-\u036f]|(?<=.)\(.*?\)/g, '')
    .normalize()
    .replace(/(?<=[a-z])(?=[A-Z][A-Za-z])|(?<=IP)(?=[A-Z][a-z])|[^\p{L}\p{N}]+/gu, ' ')
    .trim()
    .toLowerCase();
}

/** Like `hidePasswords`, and also hides all that follows `password=` or `token: `. For display only. */
export function hideSecrets(text: string): string {
  const shown = hidePasswords(text);
  for (const { 0: start, index } of shown.matchAll(/[\w.-]{1,100}(\s*=|: |":)/g))
    if (isCredentialName(start)) return `${shown.slice(0, index)}${start}***`;
  return shown;
}

/** Quotes user input for a message, without passwords and at a bounded length. */
export function quoted(text: string): string {
  const shown = hideSecrets(text.slice(0, 1000));
  return JSON.stringify(shown.length > 80 ? `${shown.slice(0, 80)}…` : shown);
}
