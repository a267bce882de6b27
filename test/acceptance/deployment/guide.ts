/** Follows the manual's first pages in one shell, as a reader does with Docker Compose. */

import { documentedCommands, documentedExamples, patternOf } from '../../e2e/documented-commands.ts';

const PAGES = [
  'start/compose.md',
  'start/services.md',
  'guides/health-checks.md',
  'guides/prometheus.md',
  'guides/kv.md',
  'start/tokens-and-tls.md',
  'operate/monitoring.md',
  'operate/backups.md',
];
/** These need an exporter or a second machine, so compose-steps.ts runs them. */
const OPTIONAL = [
  ...documentedCommands('guides/prometheus.md', 'Scrape your own machine'),
  ...documentedCommands('start/tokens-and-tls.md', 'Other machines'),
];
/** A block that only observes the cluster, which a reader repeats until the last change has taken effect. */
const OBSERVATION = /^(?!.* -X )(curl|dig|proconsul (members|doctor|history))\b/s;

export const END_OF_EXAMPLE = '-- end of example --';

export const EXAMPLES = PAGES.flatMap((page) => documentedExamples(page)).filter(
  ({ commands }) => !OPTIONAL.includes(commands),
);

/** Says each example's output, without the build log of `up`. It starts and ends without containers, volumes or `.env`. */
export const STEPS = `(
unset -f curl proconsul
docker() { if [ "$2" = up ]; then command docker "$@" >&2; else command docker "$@"; fi; }
${EXAMPLES.map((example) => `${stepOf(example)}\nsay '${END_OF_EXAMPLE}'\n`).join('')}
) </dev/null
destroy
rm .env
`;

function stepOf({ commands, output }: { commands: string; output: string }): string {
  if (!OBSERVATION.test(commands)) return `{ ${commands} } >&3`;
  return `for _ in $(seq 240); do
    printed=$(${commands}) && printf %s "$printed" | tr -d '[:space:]' | grep -qP '${patternOf(output).source}' && break
    sleep 0.5
  done
  say "$printed"`;
}
