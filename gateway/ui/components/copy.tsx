/** A button that copies text to the clipboard. */

import type { ComponentChildren } from 'preact';
import { useScope } from '../scope.ts';

export interface CopyProps {
  readonly text: string;
  /** The button's label. Defaults to the text. */
  readonly children?: ComponentChildren;
  /** Hides the text unless the browser refuses to copy it. */
  readonly isSecret?: boolean;
  /** For the content of a file: keeps its line breaks, and uses this name in notices. */
  readonly documentName?: string;
}

export function Copy({ text: given, children = given, isSecret = false, documentName }: CopyProps) {
  const { announce } = useScope();
  // Pasted into a terminal, a line break in an untrusted address would execute the text after it.
  const text = documentName ? given : given.replace(/\p{Cc}/gu, ' ');
  const shown = isSecret ? 'the secret' : (documentName ?? text);
  const onClick = async () => {
    announce(
      (await copyToClipboard(text)) ? `Copied: ${shown}` : `The browser refused to copy. Here it is: ${text}`,
    );
  };
  return (
    <button
      class={documentName ? 'primary' : 'plain copy'}
      type="button"
      title={`Copy ${shown}`}
      onClick={onClick}
    >
      {children}
    </button>
  );
}

async function copyToClipboard(text: string): Promise<boolean> {
  // The Clipboard API is only available in secure contexts (HTTPS or localhost).
  if (navigator.clipboard !== undefined)
    return navigator.clipboard.writeText(text).then(
      () => true,
      () => false,
    );
  const field = document.createElement('textarea');
  field.value = text;
  document.body.append(field);
  field.select();
  const isCopied = document.execCommand('copy');
  field.remove();
  return isCopied;
}
