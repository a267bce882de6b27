/** `Operator.Autopilot*`: the replicated autopilot settings. */

import {
  type AutopilotConfig,
  type AutopilotSettings,
  DEFAULT_AUTOPILOT,
} from '../../../shared/model/autopilot.ts';
import type { Uint64 } from '../../../shared/model/schema.ts';
import { operatorAutopilotGet, operatorAutopilotSet } from '../../rpc/endpoints.ts';
import { autopilotConfig, setAutopilotConfig } from '../../state/cluster/autopilot.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables, writeByCommand } from './define.ts';

/** The defaults that apply until the first leader has stored the settings. */
const NOT_STORED: AutopilotConfig = { ...DEFAULT_AUTOPILOT, CreateIndex: 0, ModifyIndex: 0 };

/** Returns false if `ifModifyIndex` is given and does not match. */
export const setAutopilot = logCommand(
  'autopilot-set',
  (change, { config, ifModifyIndex }: { config: AutopilotSettings; ifModifyIndex?: Uint64 }) =>
    setAutopilotConfig(change, config, ifModifyIndex),
);

export const autopilotHandlers = [
  readFromTables(operatorAutopilotGet, (tables) => {
    const result = autopilotConfig(tables);
    return { ...result, value: result.value ?? NOT_STORED };
  }),
  writeByCommand(operatorAutopilotSet, [setAutopilot], ({ settings, cas }) =>
    setAutopilot({ config: settings, ...(cas !== undefined && { ifModifyIndex: cas }) }),
  ),
];
