import { expect, test } from 'vitest';
import { withReloaded } from '../config/reloadable.ts';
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

test('after a reload, DebugConfig shows only the changes that have taken effect', () => {
  const next = { ...DEFAULT_CONFIG, nodeMeta: { rack: 'a' }, recursors: ['192.0.2.1'], nodeName: 'renamed' };
  expect(debugConfig(withReloaded(DEFAULT_CONFIG, next), 'id')).toMatchObject({
    NodeMeta: { rack: 'a' },
    DNSRecursors: ['192.0.2.1'],
    NodeName: DEFAULT_CONFIG.nodeName,
  });
});

test('DebugConfig has the Prometheus retention time where Netdata reads it', () => {
  expect(debugConfig(DEFAULT_CONFIG, 'id').Telemetry).toMatchObject({
    PrometheusOpts: { Expiration: '0s' },
    PrometheusRetentionTime: '0s',
  });
});
