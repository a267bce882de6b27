/** Parses YAML without converting text: `version: 1.10` and `rack: 007` stay as written. */

import { isPair, LineCounter, parseAllDocuments, visit } from 'yaml';

const TEXT_FIELDS = /^(name|id|address|tags|meta|labels|targets|header|args|script_args|keys|key|flags)$/i;

/** @returns one value per document @throws Error with the line of a syntax error or duplicate key */
export function parseYaml(text: string): unknown[] {
  const lineCounter = new LineCounter();
  // The library's own check for duplicate keys takes quadratic time.
  return parseAllDocuments(text, { lineCounter, merge: true, uniqueKeys: false }).map((document) => {
    const [error] = document.errors;
    if (error !== undefined) throw new Error(error.message.replace(/:\n.*/s, ''));
    visit(document, {
      Map(_, { items, range }) {
        const names = new Set<string>();
        for (const name of items.map(({ key }) => String(key))) {
          if (names.has(name))
            throw new Error(
              `duplicate key ${JSON.stringify(name)} in the map at line ${lineCounter.linePos(range?.[0] ?? 0).line}`,
            );
          names.add(name);
        }
      },
      Scalar(_, scalar, path) {
        const isConverted = typeof scalar.value === 'number' || typeof scalar.value === 'boolean';
        if (isConverted && path.some((node) => isPair(node) && TEXT_FIELDS.test(String(node.key))))
          scalar.value = scalar.source;
      },
    });
    // One anchor may serve every service of a long list.
    return document.toJS({ maxAliasCount: 100_000 });
  });
}
