/** Compares each claim that a write was not applied with the commands that the servers applied. */

import { decodeCommand } from '../../../node/server/commands/commands.ts';
import { Violation } from '../raft-invariants.ts';

/** Identifies the log command of one request. */
export interface Evidence {
  /** The end of the command's type. */
  readonly type: string;
  /** A text that no other client's command of that type contains. */
  readonly text: string;
}

/** The errors with which agents and gateways guarantee that a write was not applied, apart from 403 and 429. */
const DENIAL =
  /^(?:rpc error making call: )*(?:No cluster leader|No known Consul servers)$|Nothing was changed/;

export function isDenial({ status, text }: { readonly status: number; readonly text: string }): boolean {
  return status === 403 || status === 429 || (status !== 200 && DENIAL.test(text));
}

export class Denials {
  readonly #claims: { readonly evidence: Evidence; readonly description: string }[] = [];
  readonly #commands = new Map<number, Uint8Array>();

  get count(): number {
    return this.#claims.length;
  }

  denied(evidence: Evidence, description: string): void {
    this.#claims.push({ evidence, description });
  }

  applied(index: number, data: Uint8Array): void {
    this.#commands.set(index, data);
  }

  /** @throws Violation */
  verify(): void {
    for (const [index, data] of this.#commands) {
      const command = decodeCommand(data);
      // The leader's own commands, such as the expiry of a session, name no caller.
      if (!('by' in command)) continue;
      const bytes = Buffer.from(data);
      const claim = this.#claims.find(
        ({ evidence }) => command.type.endsWith(evidence.type) && bytes.includes(evidence.text),
      );
      if (claim !== undefined)
        throw new Violation(`false denial: ${claim.description}, but it was applied at index ${index}`);
    }
  }
}
