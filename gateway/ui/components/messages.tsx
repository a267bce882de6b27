/** Lists problems or warnings. */

import type { ComponentChildren } from 'preact';

const MAX_LISTED = 100;

interface MessagesProps {
  readonly title: string;
  readonly lines: readonly string[];
  readonly status?: 'warning' | 'critical';
  readonly children?: ComponentChildren;
}

/** Renders nothing without lines. */
export function Messages({ title, lines, status = 'critical', children }: MessagesProps) {
  if (lines.length === 0) return null;
  return (
    <div class={`note ${status}`} role="alert">
      <div>
        <strong>{title}</strong>
        <ul>
          {lines.slice(0, MAX_LISTED).map((line, at) => (
            <li key={at}>{line}</li>
          ))}
          {lines.length > MAX_LISTED && <li>… and {lines.length - MAX_LISTED} more</li>}
        </ul>
      </div>
      {children}
    </div>
  );
}
