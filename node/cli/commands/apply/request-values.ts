/** Finds the values of a source's request in its response, because messages and plans quote the input. */

import { isCredentialName } from '../../../../shared/instances/passwords.ts';
import { basicAuthorization } from '../../../lib/http-client.ts';

/** A shorter value could be part of an inventory by chance. */
const MIN_CREDENTIAL_LENGTH = 12;
/** Messages shorten what they quote, so a value is recognized by this much of its start. */
const START_LENGTH = 8;

export interface RepeatedValue {
  readonly text: string;
  /** Any other value may be a filter, such as a site's name, which a list repeats as data. */
  readonly isCredential: boolean;
}

/** The headers, query values and password that the body contains, in whole or as a part between separators. */
export function repeatedValues(
  url: URL,
  headers: Readonly<Record<string, string>>,
  body: string,
): RepeatedValue[] {
  const encoded = `password=${url.password}&${url.search.slice(1)}`;
  const sent = [
    ...Object.entries({ ...basicAuthorization(url), ...headers }),
    ...new URLSearchParams(encoded),
    ...new URLSearchParams(encoded.replace(/[%+]/g, encodeURIComponent)),
  ];
  return sent.flatMap(([name, value]) => {
    const isSecret = isCredentialName(name) || /^key$|^sig|auth(?!or$)|cookie|session/i.test(name);
    return [...new Set([value, ...value.split(/[\s,;=|"]/)])]
      .filter((text) => text.length >= START_LENGTH && body.includes(text))
      .map((text) => ({ text, isCredential: isSecret && text.length >= MIN_CREDENTIAL_LENGTH }));
  });
}

export function withoutValues(
  messages: readonly string[],
  values: readonly RepeatedValue[],
): readonly string[] {
  if (values.length === 0) return messages;
  const starts = values.map(({ text }) => text.slice(0, START_LENGTH).replace(/\W/g, '\\$&'));
  const pattern = new RegExp(`(${starts.join('|')})[^\\s"]*`, 'gi');
  return messages.map((message) => message.replace(pattern, '***'));
}
