import { expect, test } from 'vitest';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { debugConfig } from './self.ts';

/** Fields that Nomad, Vault, Terraform and monitoring scripts read. */
const READ_BY_CLIENTS =
  'ACLDefaultPolicy ACLsEnabled BindAddr Bootstrap BootstrapExpect ClientAddrs ConnectEnabled DNSAddrs DNSDomain DNSPort ' +
  'DataDir Datacenter DevMode EnableUI GRPCPort GRPCTLSPort HTTPPort KVMaxValueSize LeaveOnTerm Logging NodeID NodeName ' +
  'PrimaryDatacenter Revision SerfPortLAN SerfPortWAN ServerMode ServerPort SkipLeaveOnInt TaggedAddresses Telemetry ' +
  'TxnMaxReqLen Version VersionPrerelease';

test.each(READ_BY_CLIENTS.split(' '))('DebugConfig has %s', (name) => {
  expect(debugConfig(DEFAULT_CONFIG, 'id')).toHaveProperty(name);
});
