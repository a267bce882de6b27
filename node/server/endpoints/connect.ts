/** The reads of the built-in CA and of intentions, and the log commands of `connect-ca.ts`. */

import type { CaConfigurationUpdate, CertificateAuthority } from '../../../shared/model/connect.ts';
import { INTENTIONS_KIND } from '../../../shared/model/intention.ts';
import { connectCaConfiguration, connectCaRoots, intentionMatch } from '../../rpc/endpoints.ts';
import { sortedIntentions } from '../../rpc/intentions.ts';
import {
  caConfiguration,
  caRoots,
  configureCa,
  initializeCa,
  pruneRoots,
  type RootRotation,
  rotateRoot,
} from '../../state/cluster/authority.ts';
import { configEntry } from '../../state/config-entries.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables } from './define.ts';

export const caCreated = logCommand(
  'authority-made',
  (change, { authority }: { authority: CertificateAuthority }): true => {
    initializeCa(change, authority);
    return true;
  },
);

export const caConfigured = logCommand(
  'authority-configured',
  (change, { configuration }: { configuration: CaConfigurationUpdate }) => configureCa(change, configuration),
);

export const rootRotated = logCommand(
  'ca-root-rotated',
  (change, { configuration, rotation }: { configuration: CaConfigurationUpdate; rotation: RootRotation }) =>
    rotateRoot(change, rotation) && configureCa(change, configuration),
);

export const rootsPruned = logCommand('ca-roots-pruned', (change, { nowMs }: { nowMs: number }) =>
  pruneRoots(change, nowMs),
);

export const CA_COMMANDS = [caCreated, caConfigured, rootRotated, rootsPruned];

export const connectHandlers = [
  readFromTables(connectCaRoots, (tables) => caRoots(tables)),
  readFromTables(connectCaConfiguration, (tables) => caConfiguration(tables)),
  readFromTables(intentionMatch, (tables, { destination }) => {
    const exact = configEntry(tables, INTENTIONS_KIND, destination);
    const entries = [exact.value, configEntry(tables, INTENTIONS_KIND, '*').value];
    return { ...exact, value: sortedIntentions(entries.filter((entry) => entry !== null)) };
  }),
];
