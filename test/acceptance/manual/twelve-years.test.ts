/** A secured cluster passes through twelve years. Its operator does nothing but what `doctor` advises. */

import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { canFakeClocks } from '../../e2e/fake-clock.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { Machines } from './machines.ts';

const HOSTS = {
  server1: '10.0.0.1',
  server2: '10.0.0.2',
  server3: '10.0.0.3',
  client: '10.0.0.4',
  gateway: '10.0.0.5',
};
const NAMES = Object.keys(HOSTS);
const YEAR = 365;
/** They describe the machine that runs the test. */
const HOST_FINDINGS = /disk|gossip|overload/;
const DOCTOR_INTERVAL_MS = 6000;

describe.runIf(canUseNamespaces() && canFakeClocks())('twelve years', () => {
  let machines: Machines;
  let today = 0;
  /** The remedies that the current test has applied. */
  let actions: string[];
  const operate = (commands) =>
    machines.run(`cd /etc/proconsul; . ./env; export token=$(cat management.token)\n${commands}`);
  const on = (name, commands) => operate(`ssh root@${HOSTS[name]} '${commands}'`);
  const curl = (path) =>
    `curl -sS --fail-with-body -m 60 -H "X-Consul-Token: $token" http://127.0.0.1:8500/v1/${path}`;
  const api = async (name, path, body?) =>
    JSON.parse(
      (await on(
        name,
        curl(path) + (body === undefined ? '' : ` -X PUT -d ${JSON.stringify(JSON.stringify(body))}`),
      )) || 'null',
    );
  /** Retries the asynchronous `probe` until it succeeds. */
  const until = (probe) => eventually(probe, String(probe), 1000);
  /** Like `until`, but records each attempt as a client's request. `false` counts as a wrong answer. */
  const untilServed = (probe) =>
    eventually(
      () =>
        machines.asClient(
          String(probe),
          probe().then((value) => (value === false ? Promise.reject(new Error('wrong answer')) : value)),
        ),
      String(probe),
      1000,
    );
  const systemctl = (verb) =>
    Promise.all(
      NAMES.map((name) => on(name, `systemctl ${verb} proconsul${name === 'gateway' ? '-gateway' : ''}`)),
    );
  const rootId = async () => (await untilServed(() => api('client', 'connect/ca/roots'))).ActiveRootID;
  const issued = async () => Number(await on('client', 'grep -c "upgraded to TLS" /var/log/proconsul'));
  const doctor = async () => JSON.parse(await operate('proconsul doctor -format=json 2>&1 || true'));

  function setDate(day) {
    today = day;
    for (const host of [undefined, ...Object.values(HOSTS)]) machines.setClock(host, day);
  }

  async function switchOffUntil(day) {
    await systemctl('stop');
    setDate(day);
    await systemctl('start');
  }

  /** Runs `doctor` until `check` passes. */
  const untilDoctor = (check) =>
    eventually(
      async () => {
        const report = await doctor();
        await check({ ...report, Findings: report.Findings.filter(({ Name }) => !HOST_FINDINGS.test(Name)) });
        return true;
      },
      String(check),
      DOCTOR_INTERVAL_MS,
    );

  /** Applies each remedy once, until all is well. Any other finding must disappear by itself. */
  const followDoctor = (...expected) =>
    untilDoctor(async ({ Findings, Unseen, Backup }) => {
      for (const { Remedy, Text } of Findings) {
        const command = /Run `(proconsul tls .*?)` in the directory that `init` wrote/.exec(Remedy)?.[1];
        const host = Remedy.startsWith('Correct the clock') && /^the clock of (\w+)/.exec(Text)[1];
        const action = command ? 'renew' : host && `clock of ${host}`;
        if (!action || actions.includes(action)) continue;
        actions.push(action);
        if (host) machines.setClock(HOSTS[host], today);
        else await operate(command).catch((error) => Promise.reject(new AbortPolling(error.message)));
      }
      expect(JSON.stringify(Findings)).toBe('[]');
      expect(Unseen).toEqual(['the settings and disks of client (run `proconsul doctor` there)']);
      expect(actions).toEqual(expect.arrayContaining(expected));
      expect(Backup.AgeSeconds).toBeLessThan(3600);
    });

  /** OpenSSL judges the certificate, by today's date. */
  const untilLeafIsValid = (name = 'client') =>
    untilServed(async () => {
      const { CertPEM } = await api(name, 'agent/connect/ca/leaf/web');
      const roots = await on('client', curl('connect/ca/roots?pem=true'));
      return machines.run(`echo '${roots}' >roots; echo '${CertPEM}' >leaf
        openssl verify -attime $(($(date +%s) + ${today * 86_400})) -CAfile roots -untrusted leaf leaf`);
    });

  async function expectService() {
    for (const name of ['client', 'gateway']) {
      await untilServed(() => api(name, `kv/${name}`, today));
      expect(await untilServed(() => api(name, 'kv/first?raw'))).toBe('kept');
      await untilServed(async () => (await api(name, 'health/service/web?passing')).length === 1);
    }
  }

  beforeAll(async () => {
    machines = new Machines({ hasFakeClocks: true });
    setDate(0);
    const [init, , connect] = documentedCommands('operate/operations.md', 'Day one');
    // The certificates last two years, their CA four, and the Connect root six.
    await machines.run(`${init.trim()} -auto-encrypt -days 730
${connect.replaceAll(/^proconsul .*/gm, '')}
${documentedCommands('operate/rotation.md', 'Preparation')[0]}`);
    await operate(`sed -i '/cert_file\\|key_file/d' client/agent.json; mv client/cert.pem client/key.pem gateway
      printf 'GATEWAY_NODES_CERT=%s\\nGATEWAY_NODES_KEY=%s\\n' $PWD/gateway/cert.pem $PWD/gateway/key.pem >>gateway/gateway.env
      for name in server1 server2 server3; do echo 'connect { ca_config { RootCertTTL = "52560h" } }' >$name/more.hcl; done
      printf 'node_name = "client"\\nauto_encrypt { tls = true }\\n' >client/more.hcl
      for file in */more.hcl; do printf '%s = "1s"\\n' retry_interval consumer_report_interval >>$file; done
      echo GATEWAY_CONSUMER_REPORT_INTERVAL=1s >>gateway/gateway.env
      while read -r host dc role dir; do
        ssh root@$host mkdir -p $dir; scp $dir/* root@$host:$dir/; ssh root@$host ln -s $dir/* /etc/proconsul.d/
      done <machines`);
    await systemctl('start');
    await untilServed(() => api('client', 'kv/first', 'kept'));
    await until(() =>
      api('gateway', 'agent/service/register', { Name: 'web', Address: HOSTS.client, Port: 80 }),
    );
  });
  beforeEach(({ onTestFailed }) => {
    actions = [];
    onTestFailed(async () => {
      for (const name of NAMES)
        process.stderr.write(`== Log of ${name}\n${await on(name, 'tail -n 25 /var/log/proconsul')}`);
    });
  });
  afterAll(() => machines?.[Symbol.dispose]());

  test("the leader's clock is a year ahead", async () => {
    const { AccessorID } = await untilServed(() => api('gateway', 'acl/token', { ExpirationTTL: '12h' }));
    const leader = await until(
      async () =>
        (await api('gateway', 'operator/raft/configuration')).Servers.find(({ Leader }) => Leader).Node,
    );
    machines.setClock(HOSTS[leader], YEAR);
    await until(() => on(leader, 'grep "clock has jumped" /var/log/proconsul'));
    // Both of these certificates become valid next year.
    await untilServed(() => api(leader, 'agent/connect/ca/leaf/web'));
    const before = await issued();
    await on('client', 'systemctl stop proconsul; systemctl start proconsul');
    await until(async () => (await issued()) > before);
    await followDoctor(`clock of ${leader}`);
    await untilLeafIsValid(leader);
    await untilServed(() => api('gateway', `acl/token/${AccessorID}`));
    await expectService();
  });

  test('a client agent and the gateway are four days ahead', async () => {
    const [startMs, before] = [performance.now(), await issued()];
    for (const host of [HOSTS.client, HOSTS.gateway]) machines.setClock(host, 4);
    await until(async () => (await issued()) > before);
    await followDoctor('clock of client', 'clock of gateway');
    expect((await issued()) - before).toBeLessThan(2 + (performance.now() - startMs) / 5000);
    await expectService();
  });

  test('the certificates and their CA expire while the cluster is off, and the Connect root becomes due', async () => {
    const before = await rootId();
    await switchOffUntil(5 * YEAR);
    // SIGHUP would end a process that is still loading.
    for (const name of NAMES)
      await until(() => on(name, 'grep "a certificate has expired" /var/log/proconsul'));
    // Unlike the operator's, this connection needs no certificate.
    const local =
      'proconsul doctor -http-addr=127.0.0.1:8500 -token=$token -ca-file=/etc/proconsul/server1/ca.pem 2>&1 || true';
    await untilDoctor(async () => expect(await on('server1', local)).toContain('certificate-ended: server1'));
    const throughGateway = local.replace('server1', 'gateway');
    await untilDoctor(async () =>
      expect(await on('gateway', throughGateway)).toContain('certificate-ended: the queried gateway'),
    );
    await followDoctor('renew');
    await until(async () => (await rootId()) !== before);
    await untilLeafIsValid();
    await expectService();
  });

  test('the running cluster reaches its next renewal, in which no request fails', async () => {
    setDate(10 * YEAR - 10);
    await untilDoctor(({ Findings }) =>
      expect(
        Findings.filter(({ Name }) => Name === 'certificate-ends')
          .map(({ Text }) => /\w+/.exec(Text)[0])
          .sort(),
      ).toEqual(['gateway', 'server1', 'server2', 'server3']),
    );
    expect(await on('gateway', curl('../metrics'))).toMatch(/^proconsul_gateway_tls_cert_expiry 86\d{4}$/m);
    const stop = '/etc/proconsul.d/stop';
    const [responses] = await Promise.all([
      on('gateway', `until [ -e ${stop} ]; do ${curl('kv/load')} -X PUT 2>&1; sleep 0.3; done`),
      followDoctor('renew').finally(() => on('gateway', `touch ${stop}`)),
    ]);
    expect(responses).toMatch(/^(true\s*)+$/);
    await untilLeafIsValid();
  });

  test('the Connect root expires while the cluster is off', async () => {
    await switchOffUntil(12 * YEAR);
    await expectService();
    await untilLeafIsValid();
    await followDoctor();
    expect(actions).not.toContain('renew');
  });
});
