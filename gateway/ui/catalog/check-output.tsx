/** Shows the reason for a check's failure first, and its complete output on demand. */

import type { ComponentChildren } from 'preact';
import { Scroll } from '../components/scroll.tsx';

export interface CheckOutputProps {
  readonly output: string;
  /** Names the output for screen readers. Unique on the page. */
  readonly label: string;
  /** The reason as text. If the output adds nothing to it, there is nothing to open. */
  readonly reason: string;
  readonly children: ComponentChildren;
}

export function CheckOutput({ output, label, reason, children }: CheckOutputProps) {
  if (output === '' || output.trim() === reason) return <p>{children}</p>;
  return (
    <details class="output">
      <summary>{children}</summary>
      <Scroll label={label}>
        <pre>{output.trimEnd()}</pre>
      </Scroll>
    </details>
  );
}
